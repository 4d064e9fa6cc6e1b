import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { clearBaselineFile } from '../../../../src/cluster/repair/clearBaselineFile.js';
import { ClusterClear } from '../../../../src/cluster/repair/clusterClear.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { Rig } from '../../../support/rig.js';
import { tempDir } from '../../../support/tempDir.js';
import { OP, STATUS } from '../../../support/wire.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };
const [X, Y] = ['ab'.repeat(8), 'cd'.repeat(8)];
const store = { clearVersions: [0n], setLocalClearVersion() {}, arenas: [] };
/** The local clears never end, because no timer fires. */
const stalled = {
  store,
  lane: { sweep: () => 0, sweepLines: () => 0 },
  dataLog: { hasDroppedClears: () => false },
};
let folder = '';

beforeEach(() => {
  folder = tempDir();
  store.clearVersions = [5n];
});

function start(cluster: string, isReplicating = true): ClusterClear {
  const clearBaseline = clearBaselineFile(systemDevice, folder);
  const timers = new ManualTimers();
  const clear = new ClusterClear({ ...stalled, clock: timers, timers, log: QUIET, clearBaseline });
  expect(clear.versions[0]).toBe(0n);
  clear.onTopology(cluster, isReplicating);
  return clear;
}

test('only clears since the node had peers belong to the cluster, also after a restart', () => {
  expect([start(X).versions[0], start(X).versions[0]]).toEqual([0n, 0n]);
  store.clearVersions = [6n];
  expect([start(X).versions[0], start(Y).versions[0]]).toEqual([6n, 0n]);
});

test('a clear between two memberships of one cluster stays local', () => {
  start(X);
  start(Y, false);
  store.clearVersions = [6n];
  expect(start(X).versions[0]).toBe(0n);
});

test('a baseline that the data log has lost hides no later clear', () => {
  start(X);
  store.clearVersions = [0n];
  start(X);
  store.clearVersions = [3n];
  expect(start(X).versions[0]).toBe(3n);
});

test('no clear spreads if the file is corrupt', () => {
  writeFileSync(join(folder, 'cluster.baseline'), `${X} 1`);
  expect(start(X).versions[0]).toBe(0n);
});

test('a local clear ends once its items have left memory and the log, also after a restart', () => {
  const rig = new Rig();
  const timers = new ManualTimers();
  let hasDropped = false;
  const startOnStore = (): ClusterClear => {
    const clear = new ClusterClear({
      store: rig.store,
      lane: rig.lane,
      clock: { nowMs: () => rig.nowMs, monotonicMs: () => 0 },
      timers,
      log: QUIET,
      dataLog: { hasDroppedClears: () => hasDropped },
      clearBaseline: clearBaselineFile(systemDevice, folder),
    });
    clear.onTopology(X, true);
    timers.advance(1000);
    return clear;
  };
  const { version = 0n } = rig.set('cleared', 'v');
  for (let n = 0; n < 5000; n++) rig.set(`cleared ${n}`, 'v');
  rig.clear();
  rig.set('kept', 'v');
  const mergeOlder = () => rig.call({ op: OP.MERGE, key: 'older', value: 'v', version }).status;
  const first = startOnStore();
  expect([first.hasLocalClears, mergeOlder()]).toEqual([true, STATUS.EXISTS]);
  first.stop();
  rig.call({ op: OP.CLEAR, encoding: 3 });
  hasDropped = true;
  const second = startOnStore();
  expect([second.hasLocalClears, mergeOlder()]).toEqual([false, STATUS.OK]);
  expect(rig.scan().sort()).toEqual(['kept', 'older']);
  // The clear of the cluster stays.
  expect(second.versions.flatMap((it, target) => (it > 0n ? [target] : []))).toEqual([3]);
});
