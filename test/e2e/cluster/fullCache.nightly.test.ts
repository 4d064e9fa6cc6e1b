/** Full nodes keep their hot keys through a failure and a rolling restart, on every protocol. */
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { tempDir } from '../../support/tempDir.js';
import { ADAPTERS } from '../conformance/adapters.js';
import { NO_FAULTS } from '../support/cluster.js';
import { RPC_PORT_FLAGS, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const HOT_KEYS = Array.from({ length: 100 }, (_, n) => `hot:${n}`);
/** An owner that knew only of its own reads would keep a third. */
const ENOUGH_HOT_KEYS = 95;
const VALUE = 'v'.repeat(8000);
/** Together they write twice as much as a node holds. */
const ROUNDS = 40;
const COLD_KEYS_PER_ROUND = 100;
/** Notices are sent every 20 ms, and these nodes are so small that a flood could overtake them. */
const NOTICE_MS = 100;

function countHotKeys(server: TestServer): Promise<number> {
  return withClient(
    server,
    async (cache) => (await cache.getMany(HOT_KEYS)).filter(Boolean).length,
  );
}

function flood(server: TestServer): Promise<void> {
  return withClient(server, async (cache) => {
    const write = (keys: readonly string[]) =>
      cache.setMany(
        keys.map((key) => [key, VALUE]),
        { level: 'all' },
      );
    await write(HOT_KEYS);
    for (let round = 0; round < ROUNDS; round++) {
      await cache.getMany(HOT_KEYS);
      await setTimeout(NOTICE_MS);
      await write(Array.from({ length: COLD_KEYS_PER_ROUND }, (_, n) => `cold:${round}:${n}`));
    }
  });
}

/** Reads the oldest keys that the cluster lists, which some owners have evicted already. */
async function expectListedKeysEverywhere({ servers }: TestCluster): Promise<void> {
  const response = await fetch(`${servers[0]?.httpUrl}/v1/keys?prefix=cold:&limit=1000`);
  const { keys: listed } = (await response.json()) as { keys: { key: string }[] };
  const roundOf = (key: string): number => Number(key.split(':')[1]);
  const oldest = listed.map(({ key }) => key).sort((a, b) => roundOf(a) - roundOf(b));
  const reads = oldest.slice(0, 20).map((key) => ({ kind: 'get', key }) as const);
  expect(reads).toHaveLength(20);
  for (const { port: main, grpcPort: grpc, thriftPort: thrift } of servers) {
    // A native client chooses the owner itself.
    for (const adapter of ADAPTERS.slice(1)) {
      const port = { main, grpc, thrift, resp: 0 }[adapter.port];
      const client = await adapter.connect({ host: '127.0.0.1', port });
      const misses = async () => (await client.batch(reads)).filter((it) => it.status !== 'OK');
      await expect.poll(misses, { message: adapter.name }).toEqual([]);
      await client.close();
    }
  }
}

async function waitUntilHealthy({ servers }: TestCluster): Promise<void> {
  for (const { httpUrl } of servers) {
    const status = async () => (await fetch(`${httpUrl}/cache/cluster/status`)).json();
    await expect.poll(status, { interval: 250 }).toMatchObject({ health: { overall: 'healthy' } });
  }
}

it('the hot keys survive a stopped node and a rolling restart', async () => {
  const folder = tempDir();
  // Node c returns empty.
  const cluster = await TestCluster.start((name) => [
    ...NO_FAULTS,
    ...['--memory', '16mb', '--max-value', '64kb', ...RPC_PORT_FLAGS],
    ...(name === 'c' ? [] : ['--data-dir', join(folder, name)]),
  ]);
  await waitUntilHealthy(cluster);
  await flood(cluster.at(0));
  expect(await cluster.status(0, 'cold:0:0', 'all')).toBe(404);
  for (const n of [0, 1, 2]) {
    await cluster.at(n).stop('SIGTERM');
    expect(await countHotKeys(cluster.at((n + 1) % 3))).toBeGreaterThanOrEqual(ENOUGH_HOT_KEYS);
    await cluster.launch(n);
    await waitUntilHealthy(cluster);
  }
  expect(await countHotKeys(cluster.at(0))).toBeGreaterThanOrEqual(ENOUGH_HOT_KEYS);
  await expectListedKeysEverywhere(cluster);
});
