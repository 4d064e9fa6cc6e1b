/** Cluster clients with their default options, through a join, a failover and a frozen node. */
import { expect, it } from 'vitest';
import { RESP_PORT_FLAGS, respClusterPortOf, respPortOf } from '../../e2e/support/respPorts.js';
import type { TestServer } from '../../e2e/support/server.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { ioredis, ioredisCluster, keysNamed, nodeRedisCluster } from './deployment.js';

const FLAGS = [...RESP_PORT_FLAGS, '--replicas', '2'];
const KEYS = keysNamed('key');

const ascending = (ports: readonly number[]): number[] => ports.toSorted((a, b) => a - b);

it('cluster clients follow a join and a failover, and a plain client sees no MOVED', async () => {
  const cluster = await TestCluster.start(FLAGS);
  const plain = ioredis(respPortOf(cluster.at(0)));
  const first = ioredisCluster(respPortOf(cluster.at(0)));
  const second = await nodeRedisCluster(respPortOf(cluster.at(0)));
  const plainErrors: string[] = [];
  await Promise.all(KEYS.map((key) => first.set(key, key)));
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

  const joiner = await cluster.launch(3);
  await expectMasters(cluster.servers);

  await cluster.at(1).stop('SIGKILL');
  await expectMasters([cluster.at(0), cluster.at(2), joiner]);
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
