import { expect, test } from 'vitest';
import { CatchUpGate } from '../../../../src/cluster/repair/rejoin/catchUpGate.js';
import { RepairRecord } from '../../../../src/cluster/repair/rejoin/repairRecord.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { applyChange } from '../../../../src/topology/change.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { WORKING_LINKS } from '../../../support/workingLinks.js';
import { firstTopology, member } from '../support/clusters.js';

/** Node `a` of a, b and c, which has caught up after its start. */
function start() {
  const clock = new ManualTimers();
  const view = new ClusterView();
  view.identify('a', member('a').instanceId);
  view.setTopology(firstTopology([member('a'), member('b'), member('c')], 3));
  const progress = ReplicationProgress.create(1);
  const connect = (id: string, isUp: boolean): void =>
    progress.peers.setConnected(progress.peers.allocateRow(id) ?? 0, isUp);
  const record = new RepairRecord();
  const gate = new CatchUpGate({
    record,
    clock,
    view,
    progress,
    links: WORKING_LINKS,
    isReadOnly: () => false,
  });
  const run = (ms: number, stepMs = 100): void => {
    for (let left = ms; left > 0; left -= stepMs) {
      clock.advance(stepMs);
      gate.tick(clock.monotonicMs());
    }
  };
  const repair = (ids: string, beganMs = clock.monotonicMs()): void => {
    for (const id of ids) record.add(id, { beganMs, hasAll: true, wasPeerRecovering: false });
    run(100);
  };
  const demote = (id: string): void =>
    view.setTopology(
      applyChange(view.topology as Topology, { kind: 'setDemoted', id, demoted: true }),
    );
  for (const id of 'bc') connect(id, true);
  expect(progress.replicaState.awaitsFirstRepair).toBe(true);
  repair('bc');
  expect(progress.replicaState.mayBeStale).toBe(false);
  return { gate, record, view, state: progress.replicaState, connect, run, repair, demote };
}

type Node = ReturnType<typeof start>;

test.each<[string, (node: Node) => void]>([
  ['a pause', ({ run }) => run(2_500, 2_500)],
  ['a demotion', ({ demote }) => demote('a')],
  [
    'a time in a minority',
    ({ view, run }) => {
      view.setDown(['b', 'c']);
      run(100);
      view.setDown([]);
    },
  ],
])('after %s, a node is stale until it has repaired anew from every live member', (_, fault) => {
  const node = start();
  fault(node);
  node.repair('b');
  node.repair('c', 0);
  expect([node.state.mayBeStale, node.gate.needsRepairFrom('c')]).toEqual([true, true]);
  node.repair('c');
  expect(node.state.mayBeStale).toBe(false);
});

test.each([
  [3_000, false],
  [7_000, true],
])('a member fails after %i ms without a link: its writes were missed: %s', (ms, isMissed) => {
  const { record, view, connect, run, repair, demote } = start();
  connect('b', false);
  run(ms);
  view.setDown(['b']);
  demote('b');
  expect(record.formerMasterMs.has('c')).toBe(isMissed);
  repair('c');
  expect(record.formerMasterMs.size).toBe(0);
});
