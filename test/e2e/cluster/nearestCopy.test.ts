/** Which node's store a read reaches, in a cluster whose nodes all have every key. */
import { expect, it } from 'vitest';
import { upTo } from '../../support/stores.js';
import { NO_FAULTS } from '../support/cluster.js';
import { fetchMetric } from '../support/documents.js';
import { httpRequest, NEAREST } from '../support/httpRequest.js';
import { TestCluster } from '../support/testCluster.js';

const KEYS = upTo(30).map((n) => `key-${n}`);

const cluster = TestCluster.shared(
  (name) => [...NO_FAULTS, '--routing', name === 'a' ? 'nearest' : 'master'],
  2,
);

/** Reads all keys through node `n`, and returns how many of the reads its own store has run. */
async function countLocalReads(n: number, headers = {}): Promise<number> {
  const node = cluster.at(n);
  const count = () => fetchMetric(node, /^orlop_store_operations_total\{.*command="get"/);
  await cluster.waitUntilRecovered();
  for (const key of KEYS) expect(await cluster.put(n, key, 'value', 'all')).toBe(204);
  const before = await count();
  for (const key of KEYS)
    expect((await httpRequest(`${node.httpUrl}/v1/keys/${key}`, { headers })).status).toBe(200);
  return (await count()) - before;
}

it('a node with --routing nearest reads its own copy', async () => {
  expect(await countLocalReads(0)).toBe(KEYS.length);
});

it('another node does so only for a request with orlop-routing: nearest', async () => {
  expect(await countLocalReads(1, NEAREST)).toBe(KEYS.length);
  expect(await countLocalReads(1)).toBeLessThan(KEYS.length);
});
