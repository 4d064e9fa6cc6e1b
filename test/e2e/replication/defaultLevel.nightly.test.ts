/**
 * The default level on every protocol. One of two owners is stopped, so only requests at `one`
 * succeed. test/sim/defaultLevel.test.ts has the behavior of each Redis command.
 */
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { openClient } from '../../support/openClient.js';
import { ADAPTERS } from '../conformance/adapters.js';
import { portOf } from '../conformance/secureCluster.js';
import { orlop } from '../support/cli.js';
import { RESP_PORT_FLAGS, respClusterPortOf } from '../support/respPorts.js';
import { RPC_PORT_FLAGS } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';

const cluster = TestCluster.shared(
  (name) => [
    ...RPC_PORT_FLAGS,
    ...RESP_PORT_FLAGS,
    // Otherwise the survivor of two nodes would run no script at any level.
    ...['--on-lost-majority', 'continue'],
    '--consistency',
    name === 'a' ? 'quorum' : 'all',
  ],
  2,
);

const redis = (port = cluster.at(0).respPort) => openClient(port);

async function status() {
  return JSON.parse(await (await fetch(`${cluster.at(0).httpUrl}/cache/cluster/status`)).text());
}

beforeAll(() => cluster.waitUntilRecovered());

it('the status names the nodes that disagree', async () => {
  await expect.poll(status).toMatchObject({
    replication: { consistency: 'quorum' },
    health: {
      overall: 'degraded',
      issues: ['the setting consistency differs: quorum on a; all on b'],
    },
  });
});

it('every protocol gets the default, and keeps the level one if it names that', async () => {
  await expect.poll(() => cluster.put(0, 'k', 'v', 'all')).toBe(204);
  await cluster.at(1).stop('SIGKILL');
  await expect.poll(() => cluster.status(0, 'k', 'quorum')).toBe(503);
  const get = { kind: 'get', key: 'k' } as const;
  for (const adapter of ADAPTERS) {
    const port = portOf(cluster.at(0), adapter);
    const client = await adapter.connect({ host: '127.0.0.1', port });
    onTestFinished(() => client.close());
    const outcomes = [
      await client.call(get),
      ...(await client.batch([get])),
      await client.call(get, 'one'),
      ...(await client.batch([get], 'one')),
    ];
    const statuses = outcomes.map(({ status }) => status).join();
    expect(statuses, adapter.name).toBe('UNAVAILABLE,UNAVAILABLE,OK,OK');
  }
  for (const port of [cluster.at(0).respPort, respClusterPortOf(cluster.at(0))]) {
    const client = await redis(port);
    await expect.poll(() => client.raw('GET', 'k')).toMatch(/^-CLUSTERDOWN /);
  }
  const cli = (...flags: string[]) => orlop(['get', 'k', '--url', cluster.at(0).url, ...flags]);
  expect((await cli('--level', 'one')).code).toBe(0);
  expect((await cli('--timeout', '1s')).code).not.toBe(0);
});

it('a near cache answers only the reads that name the level one', async () => {
  const client = connect(cluster.at(0).url, { nearCache: {} });
  onTestFinished(() => client.close());
  const hits = () => client.get('k', { level: 'one' }).then(() => client.nearCache?.hits);
  await expect.poll(hits).toBeGreaterThan(0);
  await expect(client.get('k', { timeoutMs: 300 })).rejects.toThrow();
});

it('Redis commands without a level need no other owner', async () => {
  const client = await redis();
  for (const command of [
    ['PING'],
    ['INFO'],
    ['SCAN', 0],
    ['DBSIZE'],
    ['PUBLISH', 'channel', 'message'],
    ['EVAL', 'return 1', 0],
    ['WAIT', 0, 10],
    ['FLUSHALL'],
  ])
    await expect.poll(() => client.raw(...command), { message: `${command}` }).not.toMatch(/^-/);
});

it('the default changes at run time, also for open connections', async () => {
  const client = await redis();
  expect(await client.call('CONFIG', 'SET', 'consistency', 'one')).toBe('OK');
  await expect.poll(() => client.call('SET', 'k', 'alone')).toBe('OK');
  expect((await status()).replication.consistency).toBe('one');
  expect(await client.call('CONFIG', 'SET', 'consistency', 'all')).toBe('OK');
  expect(await client.raw('GET', 'k')).toMatch(/^-CLUSTERDOWN /);
});
