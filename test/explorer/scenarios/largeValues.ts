/**
 * Races on large values, whose pages are allocated, owned by an item, shared by its copies and
 * retired.
 */

import type { Fixture } from '../fixture.js';
import {
  filler,
  get,
  merge,
  racingFiller,
  remove,
  set,
  swap,
  taggedValue,
  touch,
  versionAt,
} from '../requests.js';
import { type ActorScript, type CoverageGoal, type Scenario, sends } from '../scenario.js';

const SMALL = { memoryBytes: 310_000 } as const;
const FIFO = { ...SMALL, policy: 'fifo' } as const;
const S3FIFO = { ...SMALL, policy: 's3fifo' } as const;

/** Longer than a quarter of a segment: five pages. */
const LARGE_BYTES = 1100;
const large = (writer: string): string => taggedValue(writer, LARGE_BYTES);

const preset = (fixture: Fixture): void => {
  fixture.run(0, set('k', large('old')));
};

/** Fills the arena so that one more filler cleans the segment of `k`. */
const untilCleaned =
  (hits: number) =>
  (fixture: Fixture): void => {
    fixture.run(0, set('k', large('old')));
    for (let hit = 0; hit < hits; hit++) fixture.run(0, get('k'));
    const at = fixture.entryOf('k')?.item.at;
    fixture.fillUntil(0, filler, () => fixture.entryOf('k')?.item.at !== at);
  };

/** A script whose write triggers cleaning. */
const cleans: ActorScript = sends(racingFiller(0));

const evicted: CoverageGoal = (fixture) => fixture.evictionsSince() > 0;
const relocated: CoverageGoal = (fixture) => fixture.countedSince('RELOCATED') > 0;

export const PAGE_SCENARIOS: readonly Scenario[] = [
  {
    name: 'large value against get',
    arena: SMALL,
    setup: preset,
    actors: [
      sends(get('k')),
      sends(set('k', large('b')), set('k', large('c')), set('k', large('d'))),
    ],
  },
  {
    name: 'large value against large value',
    arena: SMALL,
    setup: preset,
    actors: [sends(set('k', large('a'))), sends(set('k', large('b')))],
  },
  {
    name: 'large insert against large insert',
    arena: SMALL,
    actors: [sends(set('k', large('a')), get('k')), sends(set('k', large('b')))],
  },
  {
    name: 'touch of a large value against overwrite',
    arena: SMALL,
    setup: preset,
    actors: [sends(touch('k', 5000), get('k')), sends(set('k', large('b')))],
  },
  {
    name: 'touch of a large value against delete and insert',
    arena: SMALL,
    setup: preset,
    actors: [sends(touch('k', 5000)), sends(remove('k'), set('k', large('b')), get('k'))],
  },
  {
    name: 'touch against touch of a large value',
    arena: SMALL,
    setup: preset,
    actors: [sends(touch('k', 5000)), sends(touch('k', 6000), swap('k', 'b'))],
  },
  {
    name: 'merge of a large value against large insert',
    arena: SMALL,
    actors: [
      sends(merge('k', large('a'), versionAt(5, 3)), get('k')),
      sends(set('k', large('b')), remove('k')),
    ],
  },
  {
    name: 'eviction of a large value against get',
    arena: FIFO,
    setup: untilCleaned(0),
    actors: [cleans, sends(get('k'), get('k'))],
    coverage: { 'the key was evicted': evicted },
  },
  {
    name: 'eviction of a large value against overwrite',
    arena: FIFO,
    setup: untilCleaned(0),
    actors: [cleans, sends(set('k', 'b'), get('k'))],
    coverage: { 'the key was evicted': evicted },
  },
  {
    name: 'relocation of a large value against overwrite',
    arena: S3FIFO,
    setup: untilCleaned(4),
    retainedKeys: ['k'],
    actors: [cleans, sends(swap('k', 'b'), get('k'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'relocation of a large value against touch',
    arena: S3FIFO,
    setup: untilCleaned(4),
    retainedKeys: ['k'],
    actors: [cleans, sends(touch('k', 5000), get('k'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'relocation of a large value against delete',
    arena: S3FIFO,
    setup: untilCleaned(4),
    retainedKeys: ['k'],
    actors: [cleans, sends(remove('k'), get('k'))],
    coverage: { 'the item was relocated': relocated },
  },
  {
    name: 'reclaiming an idle page segment against large insert',
    arena: FIFO,
    setup: (fixture) => {
      fixture.run(0, set('k', large('old')), remove('k'));
      const pages = (): number => fixture.segmentsIn('PAGES');
      fixture.fillUntil(0, filler, () => pages() === 0);
    },
    actors: [cleans, sends(set('j', large('b')), get('j'))],
    coverage: {
      'the segment was reclaimed': (fixture) => fixture.countedSince('SEGMENTS_RECLAIMED') > 0,
    },
  },
];
