/** Unsharded databases in a cluster with more nodes than copies. The tests build on each other. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { openDatabase } from '../../support/openClient.js';
import type { RespClient } from '../../support/respClient.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { SHARDED } from '../support/cluster.js';
import { fetchKeyCount, fetchStatus } from '../support/documents.js';
import { RESP_PORT_FLAGS, respClusterPortOf, scanAll } from '../support/respPorts.js';
import type { TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';
import { TestCluster } from '../support/testCluster.js';

const KEYS = Array.from({ length: 300 }, (_, n) => `key:${n}`).sort();
/** It declares no key. */
const INCREMENT_ALL = `local keys = redis.call('keys', 'key:*')
  for _, key in ipairs(keys) do redis.call('incr', key) end
  return #keys`;
const SUM = `local sum = 0
  for _, key in ipairs(redis.call('keys', 'key:*')) do sum = sum + redis.call('get', key) end
  return sum`;

const folder = tempDir();
const cluster = TestCluster.shared((name) => [
  ...[...RESP_PORT_FLAGS, '--replicas', '2', '--unsharded-databases', '0,2'],
  ...['--data-dir', join(folder, name), '--max-value', '256kb', '--quota', '2=4mb:noeviction'],
  ...['--memory', '32mb', '--arenas', name === 'c' ? '1' : '2'],
]);

const through = (n: number, database = 2) => openDatabase(cluster.at(n).respPort, database);
const cli = (server: TestServer, ...args: string[]) => orlop([...args, '--url', server.url]);

async function send(client: RespClient, ...commands: string[]): Promise<string[]> {
  const frames = await client.pipeline(commands.map((text) => text.split(' ')));
  return frames.map(({ raw }) => raw.replaceAll('\r\n', ' ').trim());
}

const statusOf = (n = 0) => fetchStatus(cluster.at(n));

/** The indexes of the nodes that own a database, the master first. */
async function ownersOf(database: number): Promise<number[]> {
  const { unsharded_databases: all = [] } = (await statusOf()).partitioning;
  return all.find((it) => it.database === database)?.owners.map((id) => 'abcd'.indexOf(id)) ?? [];
}

/** The keys of database 2 in each node's own store. */
const copies = () => Promise.all(cluster.servers.map((server) => fetchKeyCount(server, 2)));

async function expectOnlyOnOwners(): Promise<void> {
  const owners = await ownersOf(2);
  const expected = cluster.servers.map((_, n) => (owners.includes(n) ? KEYS.length : 0));
  await expect.poll(copies).toEqual(expected);
}

it('each database has its own master, and only its owners hold its keys', async () => {
  await cluster.waitUntilRecovered();
  expect((await ownersOf(0))[0]).not.toBe((await ownersOf(2))[0]);
  const { stdout } = await cli(cluster.at(0), 'cluster', 'status');
  expect(stdout).toMatch(/^unsharded database 2 on [abc], [abc]$/m);
  const client = await through(0);
  await expect.poll(() => client.call('MSET', ...KEYS.flatMap((key) => [key, 0]))).toBe('OK');
  await expectOnlyOnOwners();
  const meta = await fetch(`${cluster.at(0).httpUrl}/v1/meta/key:1?database=2`);
  expect(await meta.json()).toMatchObject({ slot: 2560 });
});

// One node is the master, one has the replica, and one has no copy.
describe.each([0, 1, 2])('through node %i', (n) => {
  it.each([0, 2])('commands, transactions and WATCH take any keys of database %i', async (db) => {
    const [client, other] = [await through(n, db), await through((n + 1) % 3, db)];
    const moves = ['MSETNX a 1 b 2', 'RENAME a c', 'RPUSH d x', 'LMOVE d e LEFT LEFT', 'MGET b c'];
    expect(await send(client, ...moves)).toEqual([':1', '+OK', ':1', '$1 x', '*2 $1 2 $1 1']);
    const transaction = ['MULTI', 'INCR b', 'RENAME c a', 'EXEC'];
    await client.call('WATCH', 'b', 'e');
    await other.call('RPUSH', 'e', 'y');
    expect((await send(client, ...transaction)).at(-1)).toBe('*-1');
    const replies = await send(client, 'WATCH b e', ...transaction, 'DEL a b c d e');
    expect(replies.slice(-2)).toEqual(['*2 :3 +OK', ':3']);
  });

  it('a script lists keys, and uses those that it has not declared', async () => {
    const client = await through(n);
    expect(await client.call('EVAL', INCREMENT_ALL, 0)).toBe(KEYS.length);
    expect(await client.call('EVAL', SUM, 2, 'a', 'b')).toBe((n + 1) * KEYS.length);
    expect(await client.call('DBSIZE')).toBe(KEYS.length);
    expect(await scanAll([client])).toEqual(KEYS);
    expect(KEYS).toContain(await client.call('RANDOMKEY'));
    const replies = await send(
      client,
      'MULTI',
      'MSET a 1 b 2',
      'KEYS a',
      'DBSIZE',
      'EXEC',
      'DEL a b',
    );
    expect(replies.at(-2)).toBe(`*3 +OK *1 $1 a :${KEYS.length + 2}`);
  });

  it('the cluster port forwards', async () => {
    const client = await openDatabase(respClusterPortOf(cluster.at(n)), 2);
    const transaction = ['MULTI', ...KEYS.slice(0, 20).map((key) => `EXISTS ${key}`), 'EXEC'];
    expect((await send(client, ...transaction)).at(-1)).toBe(`*20${' :1'.repeat(20)}`);
    expect(await client.call('CLUSTER', 'KEYSLOT', 'a')).toBe(2560);
  });

  it('another database stays sharded, and its errors name the setting', async () => {
    const client = await through(n, 1);
    expect(await client.raw('RENAME', 'a', 'b')).toMatch(/^-CROSSSLOT .* --unsharded-databases/);
    for (const script of [SUM, "redis.call('get', 'b')"])
      expect(await client.raw('EVAL', script, 1, 'a')).toMatch(/^-ERR .* --unsharded-databases/);
  });
});

it('a native client reads and runs scripts', async () => {
  const client = connect(cluster.at(0).url, { database: 2 });
  onTestFinished(() => client.close());
  expect(await client.call('EVAL', SUM, 0)).toBe(3 * KEYS.length);
  expect(await client.getMany(KEYS)).toEqual(KEYS.map(() => expect.anything()));
});

it('a database can fill its quota in all arenas', async () => {
  const [client, value] = [await through(0), 'x'.repeat(10_000)];
  const names = Array.from({ length: 280 }, (_, n) => `large:${n}`);
  const replies = await client.pipeline(names.map((name) => ['SET', name, value]));
  expect(new Set(replies.map(({ raw }) => raw))).toEqual(new Set(['+OK\r\n']));
  await client.call('DEL', ...names);
  await expectOnlyOnOwners();
});

it('at level all, a pipeline keeps its order, and a script without keys needs all', async () => {
  const setLevel = async (...args: string[]) =>
    expect((await cli(cluster.at(master), 'config', ...args)).code).toBe(0);
  const [master = 0, replica = 0] = await ownersOf(2);
  await setLevel('set', 'consistency', 'all');
  const round = ['SET a 1', 'RENAME a b', 'INCR b', 'RENAME b c', 'GETDEL c'];
  for (const n of [0, 1, 2]) {
    const replies = await send(await through(n), ...new Array(10).fill(round).flat());
    expect(replies).toEqual(new Array(10).fill(['+OK', '+OK', ':2', '+OK', '$1 2']).flat());
  }
  const client = await through(master);
  await cluster.at(replica).stop();
  await expect(client.raw('EVAL', INCREMENT_ALL, 0)).rejects.toThrow('the connection closed');
  await cluster.launch(replica);
  await cluster.waitUntilStable();
  await cluster.waitUntilRecovered();
  await setLevel('reset', 'consistency');
});

it('a replica takes over, and a master that has lost its disk gets all keys back', async () => {
  const [master = 0] = await ownersOf(2);
  await cluster.at(master).stop('SIGKILL');
  // A script that fails in a failover closes its connection.
  const run = async (script: string) => (await through((master + 1) % 3)).call('EVAL', script, 0);
  await expect.poll(() => run(SUM)).toBe(3 * KEYS.length);
  expect(await run(INCREMENT_ALL)).toBe(KEYS.length);
  const directory = join(folder, 'abc'.charAt(master));
  rmSync(directory, { recursive: true });
  await cluster.launch(master);
  await cluster.waitUntilStable();
  await expectOnlyOnOwners();
  await expect.poll(() => run(SUM)).toBe(4 * KEYS.length);
});

it('backups restore to and from a node without unsharded databases', async () => {
  const other = await startTemporaryServer({
    flags: ['--name', 'y', '--threads', '0', '--resp-port', '0', ...SHARDED],
  });
  const copy = async (from: TestServer, to: TestServer): Promise<void> => {
    const file = join(tempDir(), 'backup.orlop');
    await waitFor(async () => expect((await cli(from, 'backup', file, '--cluster')).code).toBe(0));
    expect(await cli(to, 'restore', file)).toMatchObject({ code: 0 });
  };
  await copy(cluster.at(0), other);
  expect(await (await openDatabase(other.respPort, 2)).call('EVAL', INCREMENT_ALL, 0)).toBe(
    KEYS.length,
  );
  const client = await through(0);
  expect(await client.call('FLUSHDB')).toBe('OK');
  await copy(other, cluster.at(0));
  await expect.poll(() => client.call('EVAL', SUM, 0)).toBe(5 * KEYS.length);
  await expectOnlyOnOwners();
});

it('a database moves to new owners under scripts, and loses none of their writes', async () => {
  const [master = 0, replica = 0] = await ownersOf(2);
  const client = await through(3 - master - replica);
  let [runs, isMoving] = [5, true];
  const write = async (): Promise<void> => {
    for (; isMoving; await sleep(20)) {
      const reply = await client.raw('EVAL', INCREMENT_ALL, 0);
      // A hand-over can outlast the deadline on a busy machine, and then the script has not run.
      if (/^-(TRYAGAIN|CLUSTERDOWN)/.test(reply)) continue;
      expect(reply).toBe(`:${KEYS.length}\r\n`);
      runs++;
    }
  };
  const move = async (): Promise<void> => {
    await cluster.addNode();
    expect((await cli(cluster.at(master), 'cluster', 'leave')).code).toBe(0);
    await cluster.at(master).exited;
  };
  const moved = move().finally(() => {
    isMoving = false;
  });
  await Promise.all([write(), moved]);
  expect(runs).toBeGreaterThan(5);
  expect(await client.call('EVAL', SUM, 0)).toBe(runs * KEYS.length);
});
