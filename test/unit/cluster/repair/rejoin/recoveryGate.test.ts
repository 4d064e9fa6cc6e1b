/** Recovery after a restart from the data log, and the unclean-shutdown marker. */
import { readdirSync } from 'node:fs';
import { beforeEach, expect, test, vi } from 'vitest';
import { RecoveryGate } from '../../../../../src/cluster/repair/rejoin/recoveryGate.js';
import { RepairRecord } from '../../../../../src/cluster/repair/rejoin/repairRecord.js';
import { shutdownMarkerFile } from '../../../../../src/cluster/repair/rejoin/shutdownMarker.js';
import { ReplicationProgress } from '../../../../../src/cluster/shared/replicationProgress.js';
import { systemDevice } from '../../../../../src/persistence/disk/device.js';
import { applyChange } from '../../../../../src/topology/change.js';
import { ClusterView } from '../../../../../src/topology/view.js';
import { ManualTimers } from '../../../../support/manualTimers.js';
import { tempDir } from '../../../../support/tempDir.js';
import { firstTopology, member } from '../../support/clusters.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };
const MEMBERS = ['a', 'b', 'c'].map((id) => member(id));

let folder = '';
beforeEach(() => {
  folder = tempDir();
});

const clock = new ManualTimers();
/** That of the node that was started last. */
let record = new RepairRecord();

function repair(gate: RecoveryGate, ids: string): void {
  clock.advance(1);
  const beganMs = clock.monotonicMs();
  for (const id of ids) record.add(id, { beganMs, hasAll: true, wasPeerRecovering: false });
  gate.evaluate();
}

/** Starts node `a`, which knows its topology from the beginning. */
function start(acksBeforeSync: boolean, configuration = firstTopology(MEMBERS)) {
  const view = new ClusterView();
  view.identify('a', MEMBERS[0]?.instanceId);
  const progress = ReplicationProgress.create(1);
  const marker = shutdownMarkerFile(systemDevice, folder, acksBeforeSync);
  const repairAll = vi.fn();
  record = new RepairRecord();
  const gate = new RecoveryGate({
    record,
    view,
    progress,
    shutdownMarker: marker,
    clock,
    log: QUIET,
    repairAll,
  });
  view.setTopology(configuration);
  const hasMarker = (): boolean => readdirSync(folder).length > 0;
  return { view, progress, gate, hasMarker, repairAll };
}

test('with acks before fsync, only a clean shutdown skips recovery', () => {
  const first = start(true);
  expect([first.progress.replicaState.isRecovering, first.hasMarker()]).toEqual([false, true]);
  first.gate.onCleanShutdown();
  expect(first.hasMarker()).toBe(false);
  expect(start(true).progress.replicaState.isRecovering).toBe(false);
  // The previous run never shut down cleanly.
  const { progress, gate } = start(true);
  expect(progress.replicaState.isRecovering).toBe(true);
  repair(gate, 'b');
  gate.onCleanShutdown();
  const next = start(true);
  expect(next.progress.replicaState.isRecovering).toBe(true);
  repair(next.gate, 'bc');
  expect(next.progress.replicaState.isRecovering).toBe(false);
  next.gate.onCleanShutdown();
  expect(next.hasMarker()).toBe(false);
});

test('with acks after fsync, a kill only resumes an unfinished recovery', () => {
  const first = start(false);
  expect([first.progress.replicaState.isRecovering, first.hasMarker()]).toEqual([false, false]);
  first.gate.beginRecovery();
  expect(first.hasMarker()).toBe(true);
  const next = start(false);
  expect(next.progress.replicaState.isRecovering).toBe(true);
  repair(next.gate, 'bc');
  expect([next.progress.replicaState.isRecovering, next.hasMarker()]).toEqual([false, false]);
});

test('a kill after fsync was relaxed at run time is an unclean shutdown', () => {
  const { gate, hasMarker } = start(false);
  gate.allowAcksBeforeSync();
  expect(hasMarker()).toBe(true);
  gate.beginRecovery();
  repair(gate, 'bc');
  expect(start(false).progress.replicaState.isRecovering).toBe(true);
});

test('joining another cluster restarts recovery, even with the same peers', () => {
  const { view, progress, gate, repairAll } = start(false);
  gate.beginRecovery();
  view.setTopology({ ...firstTopology(MEMBERS), version: 2 });
  repair(gate, 'bc');
  repairAll.mockClear();
  gate.beginRecovery();
  view.setTopology({ ...firstTopology(MEMBERS), cluster: 'ab'.repeat(8), version: 7 });
  expect([progress.replicaState.isRecovering, repairAll.mock.calls.length]).toEqual([true, 1]);
});

test.each([true, false])(
  'a node killed while joining recovers unless it streamed again: %s',
  (streamedAgain) => {
    const migrating = applyChange(firstTopology(MEMBERS.slice(1)), {
      kind: 'admit',
      member: member('a'),
    });
    start(true, migrating);
    const { view, progress, gate } = start(true, migrating);
    expect(progress.replicaState.isRecovering).toBe(false);
    if (streamedAgain) gate.onMigrationStreamed();
    view.setTopology(applyChange(migrating, { kind: 'commit', version: migrating.version }));
    expect(progress.replicaState.isRecovering).toBe(!streamedAgain);
    repair(gate, 'bc');
    expect(progress.replicaState.isRecovering).toBe(false);
  },
);
