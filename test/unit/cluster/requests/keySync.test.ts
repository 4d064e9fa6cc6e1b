import { expect, test } from 'vitest';
import type { ReplicaResponse } from '../../../../src/cluster/replication/replicaRequests.js';
import { mergeItem } from '../../../../src/cluster/requests/quorum/keySync.js';
import type { ReplicaAccess } from '../../../../src/cluster/requests/requestContext.js';
import { TYPE_LIST } from '../../../../src/protocol/wire.js';
import { grow, partsOf } from '../../../support/parts.js';
import { Rig } from '../../../support/rig.js';
import { ClusterFixture } from '../../server/backup/clusterFixture.js';

test('the requests that need an oversized collection on one node share its copy', async () => {
  const cluster = new ClusterFixture('ab', 2);
  const { harness, deps } = cluster.node('a');
  const rig = new Rig({}, 1, harness.store);
  rig.nowMs = harness.timers.nowMs();
  grow(rig, TYPE_LIST, 'k', [0, 1200], 1000);
  let merges = 0;
  cluster.onRequest = () => merges++;
  cluster.tickMs = 1;
  const item = { id: 'a', isOversized: true } as ReplicaResponse;
  const copyWithin = (ms: number) =>
    new Promise((resolve) => {
      const deadlineMs = harness.timers.monotonicMs() + ms;
      const copy = { key: Buffer.from('k'), item, target: 'b', deadlineMs };
      mergeItem(deps as unknown as ReplicaAccess, copy, resolve);
    });
  const results = await cluster.run(Promise.all([0, 0, 1000].map(copyWithin)));
  expect([results, merges]).toEqual([[false, false, true], [...partsOf(rig, 'k')].length + 1]);
});
