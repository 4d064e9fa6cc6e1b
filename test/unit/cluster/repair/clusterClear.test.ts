import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { clearBaselineFile } from '../../../../src/cluster/repair/clearBaselineFile.js';
import { ClusterClear } from '../../../../src/cluster/repair/clusterClear.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { tempDir } from '../../../support/tempDir.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };
const [X, Y] = ['ab'.repeat(8), 'cd'.repeat(8)];
const store = { clearVersions: [0n], setLocalClearVersion() {} };
let folder = '';

beforeEach(() => {
  folder = tempDir();
  store.clearVersions = [5n];
});

function start(cluster: string, isReplicating = true): ClusterClear {
  const clearBaseline = clearBaselineFile(systemDevice, folder);
  const clear = new ClusterClear({ store, log: QUIET, clearBaseline });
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

test('a clear that a peer reports too belongs to the cluster', () => {
  const clear = start(X);
  clear.onPeerVersions([4n]);
  expect(clear.versions[0]).toBe(0n);
  clear.onPeerVersions([5n]);
  expect([clear.versions[0], start(X).versions[0]]).toEqual([5n, 5n]);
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

test('a clear that a peer reports leaves earlier clears of other databases local', () => {
  store.clearVersions = [0n, 3n, 5n];
  const clear = start(X);
  clear.onPeerVersions([0n, 0n, 5n]);
  expect(clear.versions).toEqual([0n, 0n, 5n]);
});
