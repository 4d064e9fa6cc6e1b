import { expect, test } from 'vitest';
import { ClusterClock } from '../../../../src/cluster/replication/clusterClock.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { ManualTimers } from '../../../support/manualTimers.js';

const HOUR_MS = 3_600_000;
const START_MS = 1000 * HOUR_MS;

function open(members: number) {
  const timers = new ManualTimers();
  const peerIds = Array.from({ length: members - 1 }, (_, n) => `peer ${n}`);
  const store = { expiryHorizon: { timeMs: 0, databases: 0 } };
  const positions = { horizonMs: 0 };
  const clock = new ClusterClock({
    clock: timers,
    timers,
    store,
    progress: ReplicationProgress.create(1, undefined, 500),
    view: { peerIds, inSyncPeerIds: peerIds, isDemoted: false },
    positions,
  });
  const offsetMs = START_MS - timers.monotonicMs();
  const poll = (errorsInHours: readonly number[]): void =>
    clock.observe(errorsInHours.map((hours) => offsetMs + hours * HOUR_MS));
  return { timers, store, positions, clock, poll };
}

test.each([
  ['is unknown without a majority', 5, [[0, 0]], -1000],
  ['starts at what a majority has passed', 3, [[2, 0]], 0],
  [
    'does not stay with a first clock that is behind',
    3,
    [
      [0, -2],
      [0, -2, 0],
    ],
    0,
  ],
  [
    'ignores one of two clocks in turn',
    2,
    [
      [0, 0],
      [0, 2],
      [2, 0],
      [-2, 0],
    ],
    0,
  ],
  [
    'ignores a majority that jumps',
    3,
    [
      [0, 0, 0],
      [2, 2, 0],
    ],
    0,
  ],
  [
    'ignores a minority that hears no other clock',
    5,
    [
      [0, 0, 0],
      [2, 2],
    ],
    0,
  ],
  [
    'follows all clocks ahead, as far as the slowest',
    3,
    [
      [0, 0, 0],
      [3, 2, 4],
    ],
    2,
  ],
  [
    'follows all clocks back',
    3,
    [
      [2, 2, 2],
      [0, 0, 0],
    ],
    0,
  ],
])('the time %s', (_, members, polls, errorInHours) => {
  const { timers, store, positions, clock, poll } = open(members);
  clock.setDatabases(4);
  for (const errors of polls) poll(errors);
  timers.advance(1000);
  const timeMs = START_MS + errorInHours * HOUR_MS + 1000;
  expect(store.expiryHorizon).toEqual({ timeMs, databases: 4 });
  expect(positions.horizonMs).toBe(timeMs);
});
