/** A client that sends more requests at `quorum` than fit into its thread's budget. */
import { expect, test, vi } from 'vitest';
import { LEVEL_QUORUM } from '../../../../src/protocol/wire.js';
import { concat, encodeRequest, OP, STATUS } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

/** Room for about 250 waiting requests. */
const budget = { waitingBytes: 256 * 1024, connectionBytes: 100_000 };

function createCluster() {
  const members = [...'abc'].map((id) => member(id, { host: id }));
  const cluster = new LinkedPipelines(firstTopology(members, 3), { budget });
  return { cluster, node: cluster.node('a') };
}

function reads(count: number): Uint8Array {
  const get = (id: number) => encodeRequest({ op: OP.GET, id, key: `k${id}`, level: LEVEL_QUORUM });
  return concat(Array.from({ length: count }, (_, id) => get(id)));
}

test('further requests wait for the earlier ones instead of getting BUSY', () => {
  const { cluster, node } = createCluster();
  const clients = [node.openClient(), node.openClient()];
  for (const client of [...clients, ...clients]) node.pipeline.submit(client, reads(500));
  cluster.run();
  for (const { responses, forwardedBytes, blockedBytes } of clients) {
    expect(responses.map(({ status }) => status)).toEqual(Array(1000).fill(STATUS.NOT_FOUND));
    expect([forwardedBytes, blockedBytes]).toEqual([0, 0]);
  }
});

test('frames behind a scan count towards the limit of all connections', () => {
  const { cluster, node } = createCluster();
  for (const id of 'bc') cluster.node(id).stalled = [];
  const frame = concat([reads(1), encodeRequest({ op: OP.SCAN }), reads(3000)]);
  const clients = [node.openClient(), node.openClient()];
  for (const client of clients) {
    vi.spyOn(client, 'memoryBytes', 'get').mockImplementation(() => client.blockedBytes);
    node.pipeline.submit(client, frame);
  }
  cluster.run();
  expect(clients.map(({ overflowed }) => overflowed).sort()).toEqual([0, 1]);
});

test('a large write stays within the budget until it is acknowledged or times out', () => {
  const { cluster, node } = createCluster();
  const { progress } = node;
  for (const id of 'bc') progress.peers.setConnected(progress.peers.allocateRow(id) ?? 0, true);
  vi.spyOn(progress.peers, 'ackedCacheRound').mockReturnValue(0);
  const client = node.openClient();
  const write = { op: OP.SET, key: 'k', value: 'x'.repeat(50_000), level: LEVEL_QUORUM };
  node.pipeline.submit(client, encodeRequest({ ...write, deadlineMs: 100 }));
  cluster.run(50);
  expect(client.responses).toEqual([]);
  expect(client.forwardedBytes).toBeGreaterThan(50_000);
  cluster.run(1000);
  expect([client.responses.length, client.forwardedBytes]).toEqual([1, 0]);
});
