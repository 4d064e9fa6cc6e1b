/**
 * Lane recovery. Lane 0 may die at any access; lane 1 races with it, recovers it and continues. No
 * acknowledged write may be lost, no partial write may be visible, and all memory that the dead
 * lane held must end up owned or free.
 */
import { START_MS } from '../../support/rig.js';
import type { Request } from '../../support/wire.js';
import { checkFeeds } from '../feed.js';
import type { Fixture } from '../fixture.js';
import {
  clear,
  filler,
  get,
  incr,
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
import type { Run } from '../scheduler.js';
import { fillBucket } from './chains.js';
import { untilEvicted, untilRelocated } from './cleaning.js';
import { setWithFeed } from './feeds.js';

const SMALL = { memoryBytes: 310_000, policy: 'fifo' } as const;
const LARGE_BYTES = 1100;
const OLD = taggedValue('old', 600);
const PAGE_STATE_SHIFT = 62n;

/** A script that sends `before`, recovers lane 0, and sends `after`. */
export const survives = (before: readonly Request[], after: readonly Request[]): ActorScript =>
  function* (actor, hasEnded) {
    for (const request of before) yield* actor.run(request);
    yield* actor.recoverLane(0, hasEnded);
    for (const request of after) yield* actor.run(request);
  };

const preset =
  (...requests: readonly Request[]) =>
  (fixture: Fixture): void => {
    for (const request of requests) fixture.run(0, request);
  };

/** A value whose bytes from offset 7 look like a feed record that removes `j` at a high version. */
const REMOVAL = `${'\0'.repeat(7)}(\0\0\0\x02\0\x01\0` + `${'\x7f'.repeat(8)}${'\0'.repeat(16)}j`;

/** Wraps the feed ring so that stale bytes at the next record's position look like a record. */
function setWithStaleFeed(fixture: Fixture): void {
  const { exports } = fixture.world.first;
  exports.setFeedConsumers(1);
  for (const bytes of [1000, 1000, 1000, 936]) {
    fixture.run(0, set('k', REMOVAL.padEnd(bytes)));
    const head = fixture.world.words[(exports.feedHeadAt(0) >>> 0) >> 2] ?? 0;
    fixture.world.words[(exports.feedTailAt(0) >>> 0) >> 2] = head;
  }
  fixture.run(0, set('k', 'old'));
}

function checkFeedsMatch(fixture: Fixture): void {
  checkFeeds(fixture.world, fixture.read(1, START_MS, ['k', 'j', 'n']));
}

/** Simulates lane 0 dying after it linked `k` but before it marked the item's pages as owned. */
function leavePagesUnowned(fixture: Fixture): void {
  const { world } = fixture;
  fixture.run(0, set('k', taggedValue('old', LARGE_BYTES)));
  const item = fixture.entryOf('k')?.item.at ?? 0;
  const [owned, taken] = ['PAGE_OWNED', 'PAGE_TAKEN'].map((name) => BigInt(world.constant(name)));
  const [from, to] = ['H_PAGES_AT', 'H_DEAD_AT'].map((name) => {
    return (world.words[world.constant(name) >> 2] ?? 0) >>> 3;
  });
  for (let at = from ?? 0; at < (to ?? 0); at++) {
    if ((world.longs[at] ?? 0n) >> PAGE_STATE_SHIFT !== owned) continue;
    world.longs[at] = ((taken ?? 0n) << PAGE_STATE_SHIFT) | BigInt(item >>> 1);
  }
}

const died: CoverageGoal = (_, run: Run) => run.deaths.length > 0;

export const deaths = (scenarios: readonly Omit<Scenario, 'killableLane'>[]): Scenario[] =>
  scenarios.map((scenario) => ({
    ...scenario,
    killableLane: 0,
    coverage: { ...scenario.coverage, 'the lane died': died },
  }));

export const DEATH_SCENARIOS: readonly Scenario[] = deaths([
  {
    name: 'death in an insert',
    actors: [sends(set('k', 'a')), survives([set('k', 'b')], [get('k'), set('k', 'c')])],
  },
  {
    name: 'death in an insert of a key that is not written again',
    actors: [sends(set('k', 'a')), survives([], [get('k')])],
  },
  {
    name: 'death in an overwrite',
    setup: preset(set('k', 'old')),
    actors: [sends(swap('k', 'a')), survives([get('k')], [swap('k', 'b'), get('k')])],
  },
  {
    name: 'death in a delete',
    setup: preset(set('k', 'old')),
    actors: [sends(remove('k')), survives([get('k')], [set('k', 'b'), get('k')])],
  },
  {
    name: 'death in a counter',
    actors: [sends(incr('n'), incr('n')), survives([incr('n')], [incr('n'), get('n')])],
  },
  {
    name: 'death in a merge and a touch',
    setup: preset(set('k', 'old')),
    actors: [
      sends(merge('k', 'merged', versionAt(5, 3)), touch('k', 5000)),
      survives([get('k')], [set('k', 'b')]),
    ],
  },
  {
    name: 'death in a clear',
    setup: preset(set('k', 'old')),
    actors: [sends(clear()), survives([set('k', 'b')], [get('k')])],
  },
  {
    name: 'death while a segment is claimed',
    bound: 1,
    arena: SMALL,
    actors: [
      sends(filler(0, 3000), filler(1, 3000)),
      survives([], [filler(2, 3000), get('filler 0000')]),
    ],
  },
  {
    name: 'death while an overflow bucket is linked',
    setup: (fixture) => fillBucket(fixture, 17, 15),
    actors: [
      function* (actor) {
        yield* actor.run(set(actor.keys[15] ?? '', 'a'));
      },
      function* (actor, hasEnded) {
        yield* actor.recoverLane(0, hasEnded);
        yield* actor.run(set(actor.keys[16] ?? '', 'b'));
        yield* actor.run(get(actor.keys[15] ?? ''));
      },
    ],
  },
  {
    name: 'death of a cleaner that evicts',
    bound: 1,
    arena: SMALL,
    setup: untilEvicted('k', OLD),
    evicts: true,
    actors: [sends(racingFiller(0)), survives([swap('k', 'b')], [get('k'), racingFiller(1)])],
  },
  {
    name: 'death of a cleaner that relocates',
    bound: 1,
    arena: { ...SMALL, policy: 's3fifo' },
    setup: untilRelocated('k', OLD),
    evicts: true,
    retainedKeys: ['k'],
    actors: [sends(racingFiller(0)), survives([get('k')], [swap('k', 'b'), racingFiller(1)])],
  },
  {
    name: 'death in a large insert',
    arena: SMALL,
    actors: [
      sends(set('k', taggedValue('a', LARGE_BYTES))),
      survives([], [get('k'), set('k', taggedValue('b', LARGE_BYTES))]),
    ],
  },
  {
    name: 'death in a large overwrite',
    arena: SMALL,
    setup: preset(set('k', taggedValue('old', LARGE_BYTES))),
    actors: [
      sends(set('k', taggedValue('a', LARGE_BYTES))),
      survives([get('k')], [get('k'), set('k', taggedValue('b', LARGE_BYTES))]),
    ],
  },
  {
    name: 'death in a touch of a large value',
    arena: SMALL,
    setup: preset(set('k', taggedValue('old', LARGE_BYTES))),
    actors: [
      sends(touch('k', 5000)),
      survives([], [get('k'), set('k', taggedValue('b', LARGE_BYTES))]),
    ],
  },
  {
    name: 'death in a delete of a large value',
    arena: SMALL,
    setup: preset(set('k', taggedValue('old', LARGE_BYTES))),
    actors: [sends(remove('k')), survives([], [get('k'), set('k', 'b')])],
  },
  {
    name: 'death of a cleaner of large values',
    arena: SMALL,
    setup: untilEvicted('k', taggedValue('old', LARGE_BYTES)),
    evicts: true,
    actors: [
      sends(racingFiller(0)),
      survives([], [get('k'), set('k', taggedValue('b', LARGE_BYTES))]),
    ],
  },
  {
    name: 'death in an insert that is published',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: setWithFeed,
    actors: [sends(set('j', 'a')), survives([set('j', 'b')], [get('j')])],
    check: checkFeedsMatch,
  },
  {
    name: 'death in an overwrite and a delete that are published',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: setWithFeed,
    actors: [sends(set('k', 'a'), remove('k')), survives([get('k')], [set('j', 'b')])],
    check: checkFeedsMatch,
  },
  {
    name: 'death in a delete that is published, against overwrite',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: setWithFeed,
    actors: [sends(remove('k')), survives([set('k', 'b')], [get('k')])],
    check: checkFeedsMatch,
  },
  {
    name: 'death in a large insert, against a small one',
    arena: SMALL,
    actors: [
      sends(set('k', taggedValue('a', LARGE_BYTES))),
      survives([set('k', 'b')], [get('k'), set('k', taggedValue('c', LARGE_BYTES))]),
    ],
  },
  {
    name: 'death in a large overwrite, against another',
    arena: SMALL,
    setup: preset(set('k', taggedValue('old', LARGE_BYTES))),
    actors: [
      sends(set('k', taggedValue('a', LARGE_BYTES))),
      survives(
        [set('k', taggedValue('b', LARGE_BYTES))],
        [set('k', taggedValue('c', LARGE_BYTES))],
      ),
    ],
  },
  {
    name: 'death in a clear that is published',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: setWithFeed,
    actors: [sends(clear()), survives([set('j', 'b')], [get('k')])],
    check: checkFeedsMatch,
  },
  {
    name: 'death in a renewal',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: (fixture) => {
      setWithFeed(fixture);
      preset(set('k', taggedValue('old', 300)))(fixture);
    },
    actors: [sends(touch('k', 5000)), survives([touch('k', 6000)], [get('k')])],
    check: checkFeedsMatch,
  },
  {
    name: 'death in a published clear over stale feed bytes',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: setWithStaleFeed,
    actors: [sends(clear()), survives([], [set('j', 'b'), get('k')])],
    check: checkFeedsMatch,
  },
  {
    name: 'death in a published write and delete over stale feed bytes',
    arena: { ...SMALL, feedBytes: 4096 },
    setup: setWithStaleFeed,
    actors: [sends(set('k', 'a'), remove('k')), survives([get('k')], [set('j', 'b')])],
    check: checkFeedsMatch,
  },
]);

/** Lane 0 is already dead, and another lane uses its item while it is being recovered. */
export const RECOVERY_SCENARIOS: readonly Scenario[] = [
  {
    name: "overwrite of a dead lane's large value during recovery",
    arena: SMALL,
    setup: leavePagesUnowned,
    dead: [0],
    actors: [
      sends(),
      sends(set('k', 'b')),
      survives([], [set('j', taggedValue('c', LARGE_BYTES)), get('j')]),
    ],
  },
  {
    name: "touch of a dead lane's large value during recovery",
    arena: SMALL,
    setup: leavePagesUnowned,
    dead: [0],
    actors: [
      sends(),
      sends(touch('k', 5000), get('k')),
      survives([], [set('j', taggedValue('c', LARGE_BYTES)), get('k')]),
    ],
  },
];
