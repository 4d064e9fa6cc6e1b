import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { clearBaselineFile } from '../../../../src/cluster/repair/clearBaselineFile.js';
import { ClusterClear } from '../../../../src/cluster/repair/clusterClear.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { tempDir } from '../../../support/tempDir.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };
const [X, Y] = ['ab'.repeat(8), 'cd'.repeat(8)];
const store = { clearVersion: 0n, setLocalClearVersion() {} };
let folder = '';

beforeEach(() => {
  folder = tempDir();
  store.clearVersion = 5n;
});

function start(cluster: string, isReplicating = true): ClusterClear {
  const clearBaseline = clearBaselineFile(systemDevice, folder);
  const clear = new ClusterClear({ store, log: QUIET, clearBaseline });
  expect(clear.version).toBe(0n);
  clear.onTopology(cluster, isReplicating);
  return clear;
}

test('only clears since the node had peers belong to the cluster, also after a restart', () => {
  expect([start(X).version, start(X).version]).toEqual([0n, 0n]);
  store.clearVersion = 6n;
  expect([start(X).version, start(Y).version]).toEqual([6n, 0n]);
});

test('a clear between two memberships of one cluster stays local', () => {
  start(X);
  start(Y, false);
  store.clearVersion = 6n;
  expect(start(X).version).toBe(0n);
});

test('a clear that a peer reports too belongs to the cluster', () => {
  const clear = start(X);
  clear.onPeerVersion(4n);
  expect(clear.version).toBe(0n);
  clear.onPeerVersion(5n);
  expect([clear.version, start(X).version]).toEqual([5n, 5n]);
});

test('a baseline that the data log has lost hides no later clear', () => {
  start(X);
  store.clearVersion = 0n;
  start(X);
  store.clearVersion = 3n;
  expect(start(X).version).toBe(3n);
});

test('no clear spreads if the file is corrupt', () => {
  writeFileSync(join(folder, 'cluster.baseline'), `${X} 1`);
  expect(start(X).version).toBe(0n);
});
