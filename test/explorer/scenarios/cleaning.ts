/** Races between a lane that cleans a segment and lanes that use its items. */
import { START_MS } from '../../support/rig.js';
import type { Fixture } from '../fixture.js';
import {
  add,
  filler,
  get,
  incr,
  merge,
  mergeTombstone,
  racingFiller,
  remove,
  set,
  swap,
  taggedValue,
  touch,
  versionAt,
} from '../requests.js';
import { type ActorScript, type CoverageGoal, type Scenario, sends } from '../scenario.js';

/** The smallest possible arena. */
const SMALL = { memoryBytes: 310_000 } as const;
const FIFO = { ...SMALL, policy: 'fifo' } as const;
const S3FIFO = { ...SMALL, policy: 's3fifo' } as const;

const OLD = taggedValue('old', 600);

/** Fills the arena so that one more filler evicts `key`. */
export const untilEvicted =
  (key: string, value = OLD) =>
  (fixture: Fixture): void => {
    fixture.run(0, set(key, value));
    fixture.fillUntil(0, filler, () => fixture.entryOf(key) === undefined);
  };

/** Fills the arena so that one more filler relocates `key`. */
export const untilRelocated =
  (key: string, value = OLD) =>
  (fixture: Fixture): void => {
    fixture.run(0, set(key, value));
    for (let hits = 0; hits < 4; hits++) fixture.run(0, get(key));
    const at = fixture.entryOf(key)?.item.at;
    fixture.fillUntil(0, filler, () => fixture.entryOf(key)?.item.at !== at);
    if (fixture.entryOf(key) === undefined)
      throw new Error('the cleaner evicted the item instead of relocating it');
  };

/** A script whose writes trigger cleaning. */
const writes = (...numbers: readonly number[]): ActorScript =>
  sends(...numbers.map((n) => racingFiller(n)));

const evicted: CoverageGoal = (fixture) => fixture.evictionsSince() > 0;
const relocated: CoverageGoal = (fixture) => fixture.countedSince('RELOCATED') > 0;
const reclaimed: CoverageGoal = (fixture) => fixture.countedSince('SEGMENTS_RECLAIMED') > 0;

export const CLEANING_SCENARIOS: readonly Scenario[] = [
  {
    name: 'eviction against get',
    arena: FIFO,
    setup: untilEvicted('k'),
    actors: [writes(0), sends(get('k'), get('k'))],
    coverage: { 'the key was evicted': evicted },
  },
  {
    name: 'eviction against overwrite',
    arena: FIFO,
    setup: untilEvicted('k'),
    actors: [writes(0), sends(swap('k', 'b'), get('k'))],
    coverage: { 'the key was evicted': evicted },
  },
  {
    name: 'eviction against delete and insert',
    arena: FIFO,
    setup: untilEvicted('k'),
    actors: [writes(0), sends(remove('k'), set('k', 'b'))],
    coverage: { 'the key was evicted': evicted },
  },
  {
    name: 'eviction against a counter',
    arena: FIFO,
    setup: untilEvicted('n', '41'),
    actors: [writes(0), sends(incr('n'), incr('n'))],
    coverage: { 'the counter was evicted': evicted },
  },
  {
    name: 'reuse of a segment against get',
    arena: FIFO,
    setup: untilEvicted('k'),
    actors: [sends(get('k')), writes(0, 1, 2, 3, 4, 5)],
    coverage: { 'the segment was reused': (fixture) => wasSegmentReused(fixture) },
  },
  {
    name: 'reuse of a segment against overwrite',
    arena: FIFO,
    setup: untilEvicted('k'),
    actors: [sends(swap('k', 'a')), writes(0, 1, 2, 3, 4, 5)],
    coverage: { 'the segment was reused': (fixture) => wasSegmentReused(fixture) },
  },
  {
    name: 'relocation against overwrite',
    bound: 1,
    arena: S3FIFO,
    setup: untilRelocated('k'),
    retainedKeys: ['k'],
    actors: [writes(0), sends(swap('k', taggedValue('b', 600)), get('k'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'relocation against delete and insert',
    bound: 1,
    arena: S3FIFO,
    setup: untilRelocated('k'),
    retainedKeys: ['k'],
    actors: [writes(0), sends(remove('k'), add('k', 'b'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'relocation against counters',
    bound: 1,
    arena: S3FIFO,
    setup: untilRelocated('n', '41'),
    retainedKeys: ['n'],
    actors: [writes(0), sends(incr('n'), incr('n'), get('n'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'relocation against touch and get',
    bound: 1,
    arena: S3FIFO,
    setup: untilRelocated('k'),
    retainedKeys: ['k'],
    actors: [writes(0), sends(touch('k', 5000), get('k'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'relocation of a tombstone against merge',
    bound: 1,
    arena: FIFO,
    setup: (fixture) => {
      fixture.run(0, mergeTombstone('k', versionAt(5)));
      // Replaced tombstones leave enough dead bytes for compaction, the most in the first segment.
      for (let n = 0; n < 85; n++) {
        const key = `replaced ${Math.floor(n / 17)}`.padEnd(250, '.');
        fixture.run(0, mergeTombstone(key, versionAt(n + 1)));
      }
      const at = fixture.entryOf('k')?.item.at;
      fixture.fillUntil(0, filler, () => fixture.entryOf('k')?.item.at !== at);
    },
    retainedKeys: ['k'],
    actors: [
      writes(0),
      sends(merge('k', 'older', versionAt(4)), merge('k', 'newer', versionAt(6)), get('k')),
    ],
    coverage: { 'the tombstone was relocated': relocated },
  },
  {
    name: 'cleaner against cleaner',
    bound: 1,
    arena: S3FIFO,
    setup: untilRelocated('k'),
    actors: [writes(0, 1), sends(racingFiller(9), get('k'))],
    coverage: { 'a segment was reclaimed': reclaimed },
  },
  {
    name: 'cleaner against cleaner against overwrite',
    bound: 1,
    arena: FIFO,
    setup: untilEvicted('k'),
    actors: [writes(0), sends(racingFiller(9)), sends(swap('k', 'c'))],
    coverage: { 'a segment was reclaimed': reclaimed },
  },
  {
    name: 'sampled eviction against overwrite',
    arena: { ...SMALL, policy: 'lru' },
    setup: (fixture) => {
      fixture.run(0, set('k', OLD));
      fixture.fillUntil(0, filler, () => fixture.entryOf('k') === undefined);
    },
    actors: [writes(0), sends(swap('k', 'b'), get('k'))],
    coverage: { 'an item was evicted': evicted },
  },
  {
    name: 'reinsert of a key in the ghost queue',
    bound: 1,
    arena: S3FIFO,
    setup: (fixture) => {
      fixture.run(0, set('k', OLD), set('j', OLD));
      fixture.fillUntil(0, filler, () => fixture.entryOf('j') === undefined);
    },
    actors: [writes(0, 1), sends(set('k', 'b'), set('j', 'b'), get('k'))],
    coverage: { 'an item was evicted': evicted },
  },
  {
    name: 'claims of segments by two lanes',
    bound: 1,
    arena: FIFO,
    actors: [sends(filler(0, 3000), filler(1, 3000)), sends(filler(2, 3000), filler(3, 3000))],
    check: (fixture) => {
      for (let n = 0; n < 4; n++) {
        const { key, value } = filler(n, 3000);
        const text = fixture.text(0, START_MS, String(key));
        if (text !== value) throw new Error(`"${key}" has the wrong value`);
      }
    },
  },
  {
    name: 'claims of the last segments',
    bound: 1,
    arena: FIFO,
    setup: (fixture) => fixture.fillUntil(0, filler, () => fixture.evictions() > 0),
    actors: [
      sends(racingFiller(0, 3000), racingFiller(1, 3000)),
      sends(racingFiller(2, 3000), racingFiller(3, 3000)),
    ],
    coverage: { 'an item was evicted': evicted },
  },
];

/** Whether any segment was reused during the race. */
function wasSegmentReused(fixture: Fixture): boolean {
  return fixture.segmentsReused() > 0;
}
