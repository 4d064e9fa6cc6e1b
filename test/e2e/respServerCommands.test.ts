/** The Redis commands that describe a node or cover all keys, on one node with users. */
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { hashApiKey } from '../../src/security/credentialHashing.js';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { waitFor } from '../support/waitFor.js';
import { RESP_PORT_FLAGS, respClusterPortOf, scanAll } from './support/respPorts.js';
import { keyOf, request, SecretFolder } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const ROLES = { shop: [{ allow: ['read', 'write'], prefixes: ['shop:'] }] };
const USERS = { root: 'admin', writer: 'writer', shop: 'shop' };

const folder = new SecretFolder();
let server: TestServer;
let root: RespClient;

async function connectAs(user: string, port = server.respPort): Promise<RespClient> {
  const client = await openClient(port);
  expect(await client.call('AUTH', user, keyOf(user))).toBe('OK');
  return client;
}

beforeAll(async () => {
  const users = Object.entries(USERS).map(([name, role]) => [
    name,
    { roles: [role], keys: [hashApiKey(keyOf(name))] },
  ]);
  const file = JSON.stringify({ users: Object.fromEntries(users), roles: ROLES });
  const usersFile = folder.write('users.yaml', file);
  // With users, a node needs a cluster key to have a cluster status.
  const flags = [...RESP_PORT_FLAGS, '--users-file', usersFile, '--cluster-key', 'ab'.repeat(32)];
  server = await startServer({ flags });
});

beforeEach(async () => {
  root = await connectAs('root');
  expect(await root.call('FLUSHDB', 'ASYNC')).toBe('OK');
  await root.call('MSET', 'shop:1', 'a', 'shop:2', 'b', 'secret', 'c');
  await root.call('HSET', 'shop:cart', 'field', 'value');
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

it('scans by pattern and by type', async () => {
  expect(await scanAll([root], 'COUNT', 1)).toEqual(['secret', 'shop:1', 'shop:2', 'shop:cart']);
  expect(await scanAll([root], 'MATCH', 's*:[2-9]')).toEqual(['shop:2']);
  expect(await scanAll([root], 'TYPE', 'hash')).toEqual(['shop:cart']);
  expect(await scanAll([root], 'TYPE', 'string', 'MATCH', 'se*')).toEqual(['secret']);
  expect(await scanAll([root], 'TYPE', 'nosuch')).toEqual([]);
  expect(await root.raw('SCAN', 'x')).toBe('-ERR invalid cursor\r\n');
  expect(await root.raw('SCAN', 0, 'COUNT', 0)).toBe('-ERR syntax error\r\n');
});

it('lists and counts only the keys that the user may read', async () => {
  const shop = await connectAs('shop');
  expect(await scanAll([shop])).toEqual(['shop:1', 'shop:2', 'shop:cart']);
  expect(await shop.call('KEYS', '*e*')).toEqual([]);
  expect(await root.call('KEYS', '*e*')).toEqual(['secret']);
  expect(await shop.call('DBSIZE')).toBe(3);
  for (let n = 0; n < 8; n++) expect(await shop.call('RANDOMKEY')).toMatch(/^shop:/);
  expect(await root.call('DBSIZE')).toBe(4);
  expect(await shop.raw('MEMORY', 'USAGE', 'secret')).toMatch(/^-NOPERM/);
  expect(await shop.call('MEMORY', 'USAGE', 'shop:1')).toBeGreaterThan(7);
});

it('lets only an administrator flush', async () => {
  const writer = await connectAs('writer');
  expect(await writer.raw('FLUSHALL')).toMatch(/^-NOPERM/);
  expect(await root.raw('FLUSHALL', 'LATER')).toBe('-ERR syntax error\r\n');
  expect(await root.call('DBSIZE')).toBe(4);
  expect(await root.call('FLUSHALL')).toBe('OK');
  expect(await root.call('DBSIZE')).toBe(0);
});

it('lets only an administrator close connections and reset the slow log', async () => {
  const [writer, shop] = [await connectAs('writer'), await connectAs('shop')];
  expect(await writer.raw('CLIENT', 'KILL', 'USER', 'shop')).toMatch(/^-NOPERM/);
  expect(await writer.raw('SLOWLOG', 'RESET')).toMatch(/^-NOPERM/);
  await root.call('CLIENT', 'KILL', 'USER', 'shop');
  await shop.closed;
  expect(await writer.call('PING')).toBe('PONG');
});

// redis_exporter 1.45 publishes `expires` as redis_db_keys_expiring.
it('counts the keys with a TTL in INFO keyspace, as Redis 7.4 does', async () => {
  const client = await connectAs('root');
  await client.call('SELECT', '9');
  await client.call('MSET', 'a', '1', 'b', '2', 'c', '3');
  for (const key of ['a', 'b']) await client.call('EXPIRE', key, '3600');
  expect(await client.call('INFO', 'keyspace')).toContain('db9:keys=3,expires=2,');
  await client.call('DEL', 'a', 'b', 'c');
});

it('shows statistics only to a user who may monitor', async () => {
  const shop = await connectAs('shop');
  expect(await root.call('INFO', 'keyspace')).toMatch(/\ndb0:keys=\d+,expires=\d+,avg_ttl=-1\r\n$/);
  expect(await shop.call('INFO')).toMatch(/redis_version:7[\s\S]*loading:0\r\n[\s\S]*role:master/);
  expect(await shop.call('INFO')).not.toMatch(/db0|used_memory/);
  expect(await root.call('CONFIG', 'GET', 'DATAB*')).toEqual(['databases', '16']);
  expect(await root.call('SLOWLOG', 'GET', 0)).toEqual([]);
  expect(await shop.raw('CONFIG', 'GET', '*')).toMatch(/^-NOPERM/);
  expect(await shop.raw('SLOWLOG', 'GET')).toMatch(/^-NOPERM/);
});

it('reports the same memory in INFO, MEMORY USAGE, the status, stats and metrics', async () => {
  await root.call('SET', 'large', 'x'.repeat(500_000));
  await root.call('SADD', 'tree', ...Array.from({ length: 2000 }, (_, n) => `member:${n}`));
  await root.call('SADD', 'tree', 'one more');
  const read = async (path: string) => (await request(server, keyOf('root'), path)).text;
  const usageOf = async (key: string) => Number(await root.call('MEMORY', 'USAGE', key));
  // The sweeper may still be removing the keys of earlier tests.
  await waitFor(async () => {
    const { used_bytes, store_bytes, data_bytes, bytes } = JSON.parse(
      await read('/v1/stats'),
    ).memory;
    expect(JSON.parse(await read('/cache/cluster/status')).nodes).toMatchObject([
      { memory_usage: used_bytes, memory_limit: store_bytes },
    ]);
    expect(await read('/metrics')).toContain(`\norlop_memory_used_bytes ${used_bytes}\n`);
    expect(String(await root.call('INFO', 'memory')).split('\r\n')).toEqual(
      expect.arrayContaining([
        `used_memory:${used_bytes}`,
        `used_memory_dataset:${data_bytes}`,
        `maxmemory:${store_bytes}`,
        ...Object.entries(bytes).map(([part, value]) => `orlop_memory_${part}:${value}`),
      ]),
    );
    expect((await usageOf('large')) / bytes.large).toBeCloseTo(1, 2);
    expect((await usageOf('tree')) / bytes.trees).toBeCloseTo(1, 2);
  });
});

it('selects the sections of INFO in any case, with the fields that clients check', async () => {
  const sectionsOf = async (...names: string[]) =>
    String(await root.call('INFO', ...names)).match(/(?<=^# )\w+(?=\r\n)/gm);
  // As in Redis, the default leaves out the two long ones.
  expect(await sectionsOf('ALL')).toEqual(
    await sectionsOf('default', 'commandstats', 'latencystats'),
  );
  expect(await sectionsOf('default')).toEqual(await sectionsOf());
  expect(await sectionsOf()).not.toContain('Commandstats');
  expect(await sectionsOf('cpu', 'SeRvEr')).toEqual(['Server', 'CPU']);
  expect(await root.call('INFO', 'nosuch')).toBe('');
  expect(await root.call('INFO', 'REPLICATION')).toBe(
    '# Replication\r\nrole:master\r\nconnected_slaves:0\r\nmaster_repl_offset:0\r\n',
  );
  expect(await root.call('INFO', 'server')).toMatch(/redis_version:7\.4\.0\r\nserver_name:orlop/);
  expect(await root.call('INFO')).not.toMatch(/[^\r]\n/);
});

it('accepts MEMORY PURGE', async () => {
  expect(await root.call('MEMORY', 'PURGE')).toBe('OK');
});

it('does not pretend to have the features that the docs call unsupported', async () => {
  const names = `XDELEX, XACKDEL, OBJECT FREQ, GEOADD,
    FUNCTION, FCALL, MOVE, SWAPDB, CONFIG REWRITE, ACL SETUSER, SAVE, REPLICAOF`;
  for (const name of names.split(/,\s+/))
    expect(await root.raw(...name.split(' '), 'a', 'b'), name).toMatch(/^-ERR unknown /);
  for (const letter of 'mnocSTIV')
    expect(await root.raw('CONFIG', 'SET', 'notify-keyspace-events', letter)).toMatch(/^-ERR /);
});

it('describes its commands', async () => {
  const mset = ['mset', -3, ['write', 'denyoom'], 1, -1, 2, [], [], [], []];
  expect(await root.call('COMMAND', 'INFO', 'MSET', 'nosuch')).toEqual([mset, null]);
  expect(await root.call('COMMAND')).toHaveLength(Number(await root.call('COMMAND', 'COUNT')));
  expect(await root.call('COMMAND', 'GETKEYS', 'EVAL', '', 2, 'a', 'b', 'c')).toEqual(['a', 'b']);
  expect(await root.call('COMMAND', 'LIST', 'FILTERBY', 'PATTERN', 'dbs*')).toEqual(['dbsize']);
});

it('is a master without replicas, and on the cluster port a cluster of one', async () => {
  const client = await connectAs('root', respClusterPortOf(server));
  const self = ['127.0.0.1', respClusterPortOf(server), await client.call('CLUSTER', 'MYID'), []];
  expect(await client.call('CLUSTER', 'SLOTS')).toEqual([[0, 16_383, self]]);
  expect(await client.call('CLUSTER', 'KEYSLOT', 'x{foo}y')).toBe(12_182);
  expect(await root.raw('CLUSTER', 'SLOTS')).toMatch(/^-ERR .* cluster support disabled/);
  expect(await (await connectAs('shop')).call('ROLE')).toEqual(['master', 0, []]);
  expect(await root.call('WAIT', 1, 10)).toBe(0);
});

it('reports the time in seconds and microseconds', async () => {
  const beforeMs = Date.now();
  const [seconds, micros] = (await root.call('TIME')) as string[];
  expect(Number(seconds) * 1000 + Number(micros) / 1000).toBeGreaterThan(beforeMs - 1000);
  expect(Number(seconds) * 1000).toBeLessThan(Date.now() + 1000);
});
