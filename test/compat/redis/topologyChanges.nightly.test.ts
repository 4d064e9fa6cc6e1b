/** Cluster clients and client-side caches, through a join, a failover and a frozen node. */
import { createClient, createCluster } from 'redis';
import { expect, it, onTestFinished } from 'vitest';
import { RESP_PORT_FLAGS, respClusterPortOf, respPortOf } from '../../e2e/support/respPorts.js';
import type { TestServer } from '../../e2e/support/server.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { ioredis, ioredisCluster, keysNamed, nodeRedisCluster, urlOf } from './deployment.js';

const FLAGS = [...RESP_PORT_FLAGS, '--replicas', '2'];
const KEYS = keysNamed('key');

const ascending = (ports: readonly number[]): number[] => ports.toSorted((a, b) => a - b);

/** A plain and a cluster client of node-redis, whose entries end only by invalidation. */
async function cachingClients(server: TestServer) {
  const options = { RESP: 3, clientSideCache: { ttl: 0, maxEntries: 0 } } as const;
  const plain = createClient({ url: urlOf(respPortOf(server)), ...options });
  const rootNodes = [{ url: urlOf(respClusterPortOf(server)) }];
  const clients = [plain, createCluster({ rootNodes, ...options })] as const;
  for (const client of clients) {
    // The cluster client reports each attempt to reach a dead node.
    client.on('error', () => {});
    await client.connect();
    onTestFinished(() => client.destroy());
  }
  return clients;
}

it('clients and caches follow a join and a failover; a plain client sees no MOVED', async () => {
  const cluster = await TestCluster.start(FLAGS);
  const plain = ioredis(respPortOf(cluster.at(0)));
  const first = ioredisCluster(respClusterPortOf(cluster.at(0)));
  const second = await nodeRedisCluster(respClusterPortOf(cluster.at(0)));
  const plainErrors: string[] = [];
  await Promise.all(KEYS.map((key) => first.set(key, key)));
  // WAIT covers only the writes of its own connection.
  await Promise.all(KEYS.map((key) => plain.set(key, key)));
  await expect.poll(() => plain.wait(1, 1000)).toBe(1);

  /** Reads all keys with each client, which is all that makes the clients learn of a change. */
  const observe = async () => {
    const values = await Promise.all([
      Promise.all(KEYS.map((key) => first.get(key))),
      Promise.all(KEYS.map((key) => second.get(key))),
      plain.mget(KEYS).catch((error) => plainErrors.push(error.message)),
    ]);
    const masters = [
      ascending(first.nodes('master').map(({ options }) => options.port ?? 0)),
      ascending(second.masters.map(({ port }) => port)),
    ];
    return { values, masters };
  };
  const expectMasters = async (servers: readonly TestServer[]): Promise<void> => {
    const ports = ascending(servers.map(respClusterPortOf));
    await expect.poll(observe).toEqual({ values: [KEYS, KEYS, KEYS], masters: [ports, ports] });
  };
  await expectMasters(cluster.servers);

  const caching = await cachingClients(cluster.at(0));
  const writer = ioredis(respPortOf(cluster.at(2)));
  const cached = keysNamed('cached');
  /** Writes through another node, and leaves both caches full of the new value. */
  const expectCachesToFollow = async (value: string): Promise<void> => {
    await expect.poll(() => Promise.all(cached.map((key) => writer.set(key, value)))).toBeTruthy();
    for (const client of caching) {
      const read = async () => {
        const hits = (): number => client.clientSideCache?.stats().hitCount ?? 0;
        const before = hits();
        const values = await Promise.all(cached.map((key) => client.get(key)));
        return { values, hits: hits() - before };
      };
      await expect.poll(read).toEqual({ values: cached.map(() => value), hits: cached.length });
    }
  };
  await expectCachesToFollow('first');
  await expectCachesToFollow('second');

  const joiner = await cluster.launch(3);
  await expectMasters(cluster.servers);
  await expectCachesToFollow('after the join');
  await expectCachesToFollow('before the failover');

  await cluster.at(1).stop('SIGKILL');
  await expectMasters([cluster.at(0), cluster.at(2), joiner]);
  await expectCachesToFollow('after the failover');
  await expectCachesToFollow('last');
  for (const key of KEYS) {
    await first.set(key, 1);
    expect(await second.incr(key)).toBe(2);
  }
  expect(plainErrors.filter((message) => message.startsWith('MOVED'))).toEqual([]);
});

it('cluster clients leave a frozen node, and ioredis repeats its waiting commands', async () => {
  const cluster = await TestCluster.start(FLAGS);
  const first = ioredisCluster(respClusterPortOf(cluster.at(0)));
  const second = await nodeRedisCluster(respClusterPortOf(cluster.at(0)));
  await Promise.all(KEYS.map((key) => first.set(key, key)));

  await cluster.at(2).freeze();
  const waiting = Promise.all(KEYS.map((key) => first.set(key, 'later')));
  // It is awaited below, unless the poll fails.
  waiting.catch(() => undefined);
  const ports = ascending([cluster.at(0), cluster.at(1)].map(respClusterPortOf));
  const masters = () => {
    // An application does not wait for one request before it serves the next.
    for (const key of KEYS) void Promise.allSettled([first.get(key), second.get(key)]);
    return [
      ascending(first.nodes('master').map(({ options }) => options.port ?? 0)),
      ascending(second.masters.map(({ port }) => port)),
    ];
  };
  await expect.poll(masters, { interval: 250 }).toEqual([ports, ports]);
  expect(await waiting).toEqual(KEYS.map(() => 'OK'));
  await expect
    .poll(() => Promise.all(KEYS.map((key) => second.get(key))))
    .toEqual(KEYS.map(() => 'later'));
});
