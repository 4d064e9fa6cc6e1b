/** Races on expiry, and lanes with skewed clocks. */
import { START_MS } from '../../support/rig.js';
import type { Fixture } from '../fixture.js';
import {
  clear,
  filler,
  get,
  incr,
  merge,
  mergeTombstone,
  set,
  swap,
  taggedValue,
  touch,
  versionAt,
} from '../requests.js';
import type { ActorScript, Scenario } from '../scenario.js';

const TTL_MS = 10;
/** The `setFeedConsumers` bit for replication. */
const FEED_PEERS = 2;

/** A script that sends each request with the lane's clock at the given offset, in milliseconds. */
const at = (...timed: readonly (readonly [number, ReturnType<typeof get>])[]): ActorScript =>
  function* (actor) {
    for (const [ms, request] of timed) {
      actor.nowMs = START_MS + ms;
      yield* actor.run(request);
    }
  };

/** A script that sweeps the whole table with its clock `ms` milliseconds after the start. */
const sweepsAt = (ms: number): ActorScript =>
  function* (actor) {
    actor.nowMs = START_MS + ms;
    yield* actor.sweep(actor.fiber.exports.sweepLines());
  };

const setExpiringKey = (fixture: Fixture): void => {
  fixture.run(0, set('k', 'old', { ttlMs: TTL_MS }));
};

const WITH_FEED = { memoryBytes: 310_000, feedBytes: 4096 } as const;

/** Like `setExpiringKey` with replication on, so that expiry leaves a tombstone. */
const setExpiringReplicatedKey = (fixture: Fixture): void => {
  fixture.world.first.exports.setFeedConsumers(FEED_PEERS);
  setExpiringKey(fixture);
};

const tombstoneAdded = (fixture: Fixture): boolean => fixture.countedSince('TOMBSTONES_ADDED') > 0;

export const EXPIRY_SCENARIOS: readonly Scenario[] = [
  {
    name: 'sweep against overwrite',
    setup: setExpiringKey,
    actors: [sweepsAt(TTL_MS + 5), at([5, get('k')], [15, swap('k', 'b')], [16, get('k')])],
    coverage: { 'the item expired': (fixture) => fixture.countedSince('EXPIRED') > 0 },
  },
  {
    name: 'sweep against touch',
    setup: setExpiringKey,
    actors: [sweepsAt(TTL_MS + 5), at([5, touch('k', 1000)], [15, get('k')])],
  },
  {
    name: 'expiry tombstone against overwrite',
    arena: WITH_FEED,
    setup: setExpiringReplicatedKey,
    actors: [sweepsAt(TTL_MS + 5), at([5, get('k')], [15, swap('k', 'b')], [16, get('k')])],
    coverage: { 'an expiry tombstone was written': tombstoneAdded },
  },
  {
    name: 'expiry tombstone against expiry tombstone and insert',
    bound: 1,
    arena: WITH_FEED,
    setup: setExpiringReplicatedKey,
    actors: [sweepsAt(TTL_MS + 5), sweepsAt(TTL_MS + 5), at([15, set('k', 'c')], [15, get('k')])],
    coverage: { 'an expiry tombstone was written': tombstoneAdded },
  },
  {
    name: 'expiry tombstone against touch and merge',
    arena: WITH_FEED,
    setup: setExpiringReplicatedKey,
    actors: [
      sweepsAt(TTL_MS + 5),
      at([5, touch('k', 1000)], [15, merge('k', 'newer', versionAt(20))], [15, get('k')]),
    ],
    coverage: { 'an expiry tombstone was written': tombstoneAdded },
  },
  {
    name: "sweep of a chain's databases against the replacement of a tombstone",
    setup: (fixture) => {
      fixture.run(0, set('k', 'old'));
      fixture.run(0, mergeTombstone('k', versionAt(5)));
    },
    actors: [sweepsAt(10), at([10, set('k', 'b')])],
  },
  {
    name: 'sweep against sweep and insert',
    setup: setExpiringKey,
    actors: [sweepsAt(TTL_MS + 5), sweepsAt(TTL_MS + 5), at([15, set('k', 'c')])],
  },
  {
    name: 'increments of an expired counter by two lanes',
    setup: (fixture) => {
      fixture.run(0, set('n', '41', { ttlMs: TTL_MS }));
    },
    actors: [at([15, incr('n')], [15, incr('n')]), at([15, incr('n')], [15, get('n')])],
  },
  {
    name: 'lanes whose clocks differ',
    actors: [
      at([20, set('k', 'a')], [20, get('k')]),
      at([0, set('k', 'b')], [1, get('k')], [2, set('k', 'c')]),
    ],
  },
  {
    name: 'clear against a lane whose clock runs ahead',
    setup: (fixture) => {
      fixture.run(0, set('n', '41'));
    },
    actors: [at([0, clear()]), at([3, incr('n')], [4, incr('n')], [4, get('n')])],
    clearRepeats: 2,
  },
  {
    name: 'cleaner against an expiring item',
    arena: { memoryBytes: 310_000, policy: 'fifo' },
    setup: (fixture) => {
      fixture.run(0, set('k', taggedValue('old', 600), { ttlMs: TTL_MS }));
      fixture.fillUntil(0, filler, () => fixture.entryOf('k') === undefined);
    },
    actors: [
      at([TTL_MS + 5, filler(9999)]),
      at([5, get('k')], [TTL_MS + 6, set('k', 'b')], [TTL_MS + 7, get('k')]),
    ],
  },
];
