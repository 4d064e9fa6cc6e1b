import { expect, it } from 'vitest';
import { shareBefore } from '../../../../src/base/numericCursor.js';
import { selectPartitions } from '../../../../src/cluster/repair/keySelection.js';
import { TransferProgress } from '../../../../src/cluster/repair/transferProgress.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { firstTopology, layout, member, viewIn } from '../support/clusters.js';

const topology = firstTopology([member('a'), member('b'), member('c')], 3);

function setUp() {
  const time = { ms: 0 };
  const clock = { nowMs: () => time.ms, monotonicMs: () => time.ms };
  const view = viewIn(topology, 'a');
  const progress = ReplicationProgress.create(1);
  const transfers = new TransferProgress({ clock, view, progress });
  return { time, view, transfers, state: progress.replicaState };
}

it('counts each partition by its first session, and starts again with the next catch-up', () => {
  const { view, transfers, state } = setUp();
  state.setCatchingUp(true);
  const half = selectPartitions(view, (slot) => Number(slot) % 2 === 0);
  transfers.track('catchUp', half)?.(1);
  expect(transfers.track('catchUp', half)).toBeUndefined();
  transfers.track('catchUp', {})?.(0.5);
  expect(transfers.of('catchUp')?.share).toBe(0.75);
  state.setCatchingUp(false);
  transfers.forgetEnded();
  expect(transfers.of('catchUp')).toBeUndefined();
  state.setCatchingUp(true);
  transfers.track('catchUp', half)?.(0.5);
  expect(transfers.of('catchUp')?.share).toBe(0.25);
});

it('estimates the time of a migration from its recent rate', () => {
  const { time, view, transfers } = setUp();
  view.setTopology({ ...topology, previous: layout([member('b'), member('c')], 3) });
  const onShare = transfers.track('migration', {});
  const estimates = [0.1, 0.2, 0.6, 1].map((share) => {
    time.ms += 20_000;
    onShare?.(share);
    return transfers.of('migration')?.remainingMs;
  });
  expect(estimates).toEqual([undefined, 160_000, 20_000, undefined]);
  view.setTopology(topology);
  expect(transfers.of('migration')).toBeUndefined();
});

it('takes the share of a walk from its cursor', () => {
  const middleOfSecondArena = (1n << 56n) | (1n << 31n);
  expect([1, 4].map((arenas) => shareBefore(middleOfSecondArena, arenas))).toEqual([0.75, 0.375]);
});
