import { expect, test } from 'vitest';
import {
  mergeRejectionReason,
  notReadyReason,
  recoveryReason,
} from '../../../src/admin/readiness.js';
import { ReplicationProgress } from '../../../src/cluster/shared/replicationProgress.js';
import { nodeStatusOf } from '../../../src/node/serviceNotifier.js';
import { FAILED, RUNNING, type WalStatus } from '../../../src/persistence/wal/walState.js';
import { COUNTER, DRAINING, SERVING, SharedState } from '../../../src/pipeline/sharedState.js';
import { applyChange } from '../../../src/topology/change.js';
import type { Strategy, Topology } from '../../../src/topology/topology.js';
import { ClusterView } from '../../../src/topology/view.js';
import { firstTopology, member, viewIn } from '../cluster/support/clusters.js';

function viewOf(strategy: Strategy, demoted = false): ClusterView {
  const view = new ClusterView();
  view.identify('a');
  const members = [member('a', { demoted }), member('b'), member('c')];
  view.setTopology({ ...firstTopology(members), strategy });
  return view;
}

test('the most serious reason for not being ready is reported, also to systemd', () => {
  const sharedState = SharedState.create(3);
  const progress = ReplicationProgress.create(1, undefined, 500);
  const walState = { status: RUNNING as WalStatus };
  const sources = { sharedState, cluster: viewOf('multi-master'), progress, log: { walState } };
  const report = (given = sources): unknown[] => {
    const reason = notReadyReason(given);
    return [reason?.code, nodeStatusOf(reason)];
  };
  expect(report()).toEqual(['STARTING', 'waiting for the cluster']);
  sharedState.waitReason = 'no seeds';
  const alone = { ...sources, cluster: new ClusterView() };
  expect(report(alone)).toEqual(['STARTING', 'waiting for the cluster: no seeds']);
  sharedState.state = SERVING;
  expect(report()).toEqual([undefined, 'serving']);
  sharedState.isRaftCatchingUp = true;
  expect(report()).toEqual(['RECOVERING', 'recovering']);
  sources.cluster.setDown(['b', 'c']);
  expect(report()).toEqual(['NO_MAJORITY', 'waiting for the cluster']);
  expect(notReadyReason(sources, 'NO_MAJORITY')?.code).toBe('RECOVERING');
  progress.clocks.setSkew(501);
  expect(report()).toEqual(['CLOCK_SKEW', 'clock skew']);
  walState.status = FAILED;
  expect(report()).toEqual(['DISK_FAILED', 'disk failed']);
  sharedState.counters(0)[COUNTER.unavailableThreads] = 1;
  expect(report()).toEqual(['DISK_FAILED', 'disk failed']);
  sharedState.counters(0)[COUNTER.unavailableThreads] = 2;
  expect(report()).toEqual(['RESTARTING', 'restarting threads']);
  sharedState.counters(0)[COUNTER.stuckThreads] = 1;
  expect(report()).toEqual(['THREAD_STUCK', 'thread stuck']);
  sharedState.state = DRAINING;
  expect(report()).toEqual(['SHUTTING_DOWN', 'draining']);
});

test('merges are rejected if they would not reach the other nodes', () => {
  const progress = ReplicationProgress.create(1, undefined, 500);
  expect(mergeRejectionReason(undefined, new ClusterView())).toBeUndefined();
  expect(mergeRejectionReason(progress, new ClusterView())).toMatch(/not joined a cluster/);
  const multiMaster = viewOf('multi-master');
  multiMaster.setDown(['b', 'c']);
  expect(mergeRejectionReason(progress, multiMaster)).toBeUndefined();
  progress.clocks.setSkew(501);
  expect(mergeRejectionReason(progress, multiMaster)).toMatch(/the clock is 501 ms ahead/);
});

test('a recovering node is not ready while a peer may have more data', () => {
  const progress = ReplicationProgress.create(1);
  const view = viewOf('multi-master');
  expect(recoveryReason(undefined, new ClusterView())).toBeUndefined();
  expect(recoveryReason(progress, view)).toBeUndefined();
  progress.replicaState.setLostWrites(true);
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
  progress.peers.allocateRow('b');
  progress.peers.setFlags('b', 1);
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
  // No reachable peer has more data.
  view.setDown(['c']);
  expect(recoveryReason(progress, view)).toBeUndefined();
  // It has not found any peer yet.
  view.setDown(['b', 'c']);
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
});

test('a restarted node is not ready unless all nodes have restarted', () => {
  const progress = ReplicationProgress.create(1);
  const view = viewOf('multi-master');
  progress.replicaState.markStarting();
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
  // It has not found any peer yet.
  view.setDown(['b', 'c']);
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
  view.setDown([]);
  progress.replicaState.markStarted();
  progress.peers.allocateRow('b');
  progress.peers.setFlags('b', progress.replicaState.flags);
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
  // All nodes have restarted.
  progress.peers.allocateRow('c');
  progress.peers.setFlags('c', progress.replicaState.flags);
  expect(recoveryReason(progress, view)).toBeUndefined();
  progress.peers.setFlags('c', 0);
  expect(recoveryReason(progress, view)).toMatch(/may be missing writes/);
  progress.replicaState.setCatchingUp(false);
  expect(recoveryReason(progress, view)).toBeUndefined();
  // A node that was only paused stays ready.
  progress.replicaState.setCatchingUp(true);
  expect(recoveryReason(progress, view)).toBeUndefined();
});

test('a new owner is not ready until its migration commits, and the others stay ready', () => {
  const reasonIn = (topology: Topology, self: string): string | undefined => {
    const view = viewIn(topology, self);
    return recoveryReason(ReplicationProgress.create(1), view);
  };
  const two = firstTopology([member('a'), member('b'), member('standby', { weight: 0 })]);
  const moving = applyChange(two, { kind: 'admit', member: member('c') });
  expect(reasonIn(moving, 'c')).toMatch(/still receiving its partitions/);
  for (const id of ['a', 'standby']) expect(reasonIn(moving, id)).toBeUndefined();
  expect(reasonIn(applyChange(moving, { kind: 'commit', version: 2 }), 'c')).toBeUndefined();
  expect(reasonIn(applyChange(two, { kind: 'remove', id: 'b' }), 'b')).toMatch(/been removed/);
});

test('a node is not ready until it has confirmed its roles', () => {
  const progress = ReplicationProgress.create(1);
  const view = viewOf('primary-replica');
  expect(recoveryReason(progress, view)).toMatch(/demoted until it has caught up/);
  view.confirm();
  expect(recoveryReason(progress, view)).toBeUndefined();
  const demoted = viewOf('chain', true);
  demoted.confirm();
  expect(recoveryReason(progress, demoted)).toMatch(/demoted until it has caught up/);
});
