/** `orlop export` to real Redis servers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/index.js';
import { pack } from '../../src/protocol/messagePack.js';
import { orlop } from '../e2e/support/cli.js';
import { NO_FAULTS, SHARDED } from '../e2e/support/cluster.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { TestCluster } from '../e2e/support/testCluster.js';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { RespClient, type RespCommand } from '../support/respClient.js';
import { bySet } from '../support/sets.js';
import { tempDir } from '../support/tempDir.js';
import { type ClusterRedis, contentsOf, startRedisCluster } from './importSupport.js';

const BINARY = Buffer.from([0xff, 0x00, 0x0d, 0x0a, 0xc3]);
const COUNT = bySet({ quick: 20_000, ci: 5000, nightly: 20_000 });
/** Together they exceed `--max-value`. */
const NAMES = Array.from({ length: COUNT }, (_, n) => `member:${n}`.padEnd(400_000 / COUNT));

let server: RedisServer;
let node: TestServer;
let redis: RespClient;
let port: RespClient;

async function run(args = ['export', server.url], url = node.url) {
  const { code, stdout, stderr } = await orlop([
    ...args,
    '--url',
    url,
    '--json',
    '--timeout',
    '30s',
  ]);
  return { code, stderr, ...JSON.parse(stdout || '{}') };
}

const commands = (text: string): RespCommand[] => text.split(/; |\n */).map((it) => it.split(' '));

beforeAll(async () => {
  const flags = ['--resp-port', '0', '--max-value', '256kb'];
  const redisFlags = ['--enable-debug-command', 'local', '--databases', '32'];
  [server, node] = await Promise.all([startRedis(redisFlags), startServer({ flags })]);
  redis = await RespClient.connect(server.port);
  port = await RespClient.connect(node.respPort);
});

beforeEach(() =>
  Promise.all([redis, port].map((it) => it.pipeline(commands('SELECT 0; FLUSHALL')))),
);

afterAll(async () => {
  await Promise.all([redis.close(), port.close()]);
  await Promise.all([server.stop(), node.stop()]);
});

it('gives Redis the contents that were imported from it', async () => {
  const streams = ['deleted', 'trimmed', 'drained', 'long', 'new'];
  await redis.pipeline([
    ...Array.from({ length: 1200 }, (_, n) => ['SET', `key:${n}`, n]),
    ['SET', BINARY, BINARY, 'EX', 10_000],
    ['SET', 'empty', ''],
    ['HSET', 'hash', BINARY, BINARY, '', ''],
    ['HSET', 'fields', 'a', 1, 'b', 2, ...NAMES],
    ['RPUSH', 'list', BINARY, ...NAMES, BINARY],
    ['SADD', 'set', ...NAMES],
    [
      'ZADD',
      'zset',
      '-inf',
      BINARY,
      'inf',
      '',
      1e-300,
      'x',
      ...NAMES.flatMap((it, n) => [n / 7, it]),
    ],
    ...streams.slice(0, 3).flatMap((key) => [
      ...[1, 2, 3, 10, 256].map((id) => ['XADD', key, id, BINARY, id, BINARY, '']),
      ...['g', BINARY].flatMap((group) => [
        ['XGROUP', 'CREATE', key, group, 0],
        ['XREADGROUP', 'GROUP', group, BINARY, 'STREAMS', key, '>'],
      ]),
    ]),
    ...Array.from({ length: 600 }, () => ['XADD', 'long', '*', 'f', 'v'.repeat(1000)]),
    ...commands(`XCLAIM deleted g other 0 2 RETRYCOUNT 5 TIME 1234; XDEL deleted 1 3 256
      XACK trimmed g 1 10; XTRIM trimmed MAXLEN 2; XTRIM drained MAXLEN 0
      XGROUP CREATE long g 0; XREADGROUP GROUP g c COUNT 300 STREAMS long >; XTRIM long MAXLEN 500
      XGROUP CREATE new g $ MKSTREAM; XGROUP CREATECONSUMER new g idle
      HPEXPIREAT fields 4000000000001 FIELDS 1 a; EXPIRE list 10000; EXPIRE deleted 10000
      SELECT 15; SADD hash 1; SELECT 0`),
  ]);
  // The digest covers all databases, but not the groups of streams or the length of TTLs.
  const state = async () => {
    const parts = [await redis.call('DEBUG', 'DIGEST')];
    parts.push(await redis.call('HPEXPIRETIME', 'fields', 'FIELDS', 2, 'a', 'b'));
    for (const key of [BINARY, 'list', 'deleted'])
      parts.push(Math.round(Number(await redis.call('TTL', key)) / 1000));
    for (const key of streams) {
      const info = await redis.raw('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0);
      parts.push(info.replace(/(radix-\S+|seen-time|active-time)\s+:\S+/g, ''));
    }
    return parts;
  };
  const before = await state();
  expect(before[0]).toMatch(/^[\da-f]{40}$/);
  expect(await run(['import', server.url])).toMatchObject({ code: 0, imported: 1213 });
  await redis.call('FLUSHALL');
  const { compared, ...result } = await run();
  expect(await state()).toEqual(before);
  expect(result).toEqual({ code: 0, stderr: '', exported: 1213, skipped: {}, different: 0 });
  expect(compared).toBeGreaterThan(500);
  expect(await run()).toMatchObject({ code: 0, skipped: { 'already in Redis': 1213 } });
});

it("writes the output of the client's serializers, and names what it leaves out", async () => {
  const client = connect(node.url, { compress: {}, timeoutMs: 30_000 });
  onTestFinished(() => client.close());
  const custom = { name: 'a.B', encode: (it: string) => Buffer.from(it), decode: String };
  const long = 'x'.repeat(50_000);
  await client.set('msgpack', { a: 1 });
  await client.incr('counter');
  await client.withSerializer('json').set('json', { a: 1 });
  await client.withSerializer({ ...custom, encoding: 'protobuf' }).set('protobuf', 'message');
  await client.withSerializer(custom).set('gzip', long);
  await client.set('tagged', 1, { tags: ['t'] });
  await client.putSibling('siblings', 1, '');
  await port.call('SET', 'large', long);
  expect(await run(['export', server.url, '--list-skipped', '--max-size', '20kb'])).toMatchObject({
    code: 1,
    skipped: {
      'too large': 1,
      'with siblings, which Redis cannot hold': 1,
      'with tags, which Redis could not invalidate': 1,
    },
    different: 3,
    stderr: expect.stringContaining('skipped large: too large'),
  });
  const values = await redis.call('MGET', 'counter', 'json', 'protobuf', 'gzip');
  expect(values).toEqual(['1', '{"a":1}', 'message', long]);
  expect(await redis.raw('GET', 'msgpack')).toBe(
    await redis.raw('ECHO', Buffer.from(pack({ a: 1 }))),
  );
});

it('exits with 1 if it leaves out strong keys that were selected', async () => {
  const client = connect(node.url, { timeoutMs: 30_000 });
  onTestFinished(async () => {
    await client.strong.del('config');
    await client.close();
  });
  await client.strong.set('config', 1);
  const stderr = expect.stringContaining('strong keys are not exported, and there are some');
  expect(await run()).toMatchObject({ code: 1, exported: 0, stderr });
  expect(await run(['export', server.url, '--database', '0'])).toMatchObject({ code: 0 });
});

it('exits with 0 only if its user may read all keys that were selected', async () => {
  const file = join(tempDir(), 'users.yaml');
  const roles = 'roles:\n  shop:\n    - {allow: [read, write], databases: [1], prefixes: [a]}\n';
  writeFileSync(file, `${roles}users: {}\n`, { mode: 0o600 });
  const added = await orlop(['user', 'add', 'shop', '--role', 'shop', '--users-file', file]);
  writeFileSync(`${file}.key`, added.stdout, { mode: 0o600 });
  const secured = await startServer({ flags: ['--users-file', file] });
  onTestFinished(async () => void (await secured.stop()));
  const asShop = (...args: string[]) =>
    run([...args, '--auth-token-file', `${file}.key`], secured.url);
  await asShop('set', 'a', '1', '--database', '1');
  const stderr = expect.stringContaining('may not read all keys of databases 0, 1, 2');
  expect(await asShop('export', server.url)).toMatchObject({ code: 1, exported: 1, stderr });
  expect(await asShop('export', `${server.url}/1`)).toMatchObject({ code: 1 });
  expect(await asShop('export', `${server.url}/1`, '--match', 'a*')).toMatchObject({ code: 0 });
  expect(await asShop('export', `${server.url}/0`)).toMatchObject({ code: 4 });
});

it('replaces keys only if asked to, and notices those that only Redis has', async () => {
  await port.pipeline(commands('SET a0 1; SELECT 3; RPUSH a1 new; SET b 1'));
  await redis.pipeline(commands('SELECT 20; RPUSH a1 old; EXPIRE a1 1000; SET a2 stale'));
  const args = ['export', `${server.url}/20`, '--database', '3', '--match', 'a?'];
  const skipped = { 'already in Redis with another value': 1 };
  expect(await run(args)).toMatchObject({ code: 1, exported: 0, skipped, different: 2 });
  expect(await run([...args, '--replace'])).toMatchObject({ code: 1, exported: 1, different: 1 });
  const expected = ['0 a1 list, TTL none: new', '0 a2 string, TTL none: stale'];
  expect(await contentsOf([server.port], [20, 0, 3])).toEqual(expected);
});

it('reports what Redis refuses or evicts, and leaves no part of a value @nightly', async () => {
  const old = await startRedis(['--rename-command', 'HPEXPIREAT', 'other']);
  onTestFinished(() => old.stop());
  const admin = await RespClient.connect(old.port);
  await port.pipeline(commands('HSET h a 1; HEXPIRE h 1000 FIELDS 1 a; SADD s 1'));
  await admin.pipeline(commands('ACL SETUSER u on >p ~* +@all -multi'));
  const refused = await run(['export', old.url.replace('//', '//u:p@')]);
  expect([refused.code, await admin.call('DBSIZE')]).toEqual([4, 0]);
  const skipped = { 'that need a command which this Redis lacks': 1 };
  expect(await run(['export', old.url])).toMatchObject({ code: 1, exported: 1, skipped });
  expect(await admin.call('KEYS', '*')).toEqual(['s']);
  await port.pipeline(NAMES.slice(0, 300).map((name) => ['SET', name, 'x'.repeat(20_000)]));
  await admin.call('CONFIG', 'SET', 'maxmemory', '4mb');
  expect((await run(['export', old.url])).skipped).toHaveProperty('for which Redis has no room');
  await admin.call('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru');
  expect((await run(['export', old.url])).evicted).toBeGreaterThan(0);
});

it('copies a cluster to a Redis Cluster in which a slot is moving @nightly', async () => {
  const flags = [...NO_FAULTS, '--resp-port', '0', ...SHARDED, '--max-value', '256kb'];
  const cluster = await TestCluster.start(flags);
  const [first, second] = (await startRedisCluster()) as [ClusterRedis, ClusterRedis];
  const slot = Number(await first.client.call('CLUSTER', 'KEYSLOT', 'b'));
  await second.client.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', first.id);
  await first.client.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', second.id);
  const { url, respPort } = cluster.at(0);
  const client = await RespClient.connect(respPort);
  await client.call('FLUSHALL');
  for (let n = 0; n < 100; n++) await client.call('RPUSH', 'b', ...NAMES.slice(n, n + 200));
  await client.pipeline(NAMES.slice(0, 100).map((name) => ['HSET', name, 'a', name]));
  await client.pipeline(commands('SELECT 1; SET a 1; WAIT 2 0'));
  const refused = await run(['export', first.server.url], url);
  expect([refused.code, await first.client.call('DBSIZE')]).toEqual([4, 0]);
  expect(await run(['export', `${first.server.url}/0`], url)).toMatchObject({
    code: 0,
    exported: 101,
  });
  await second.client.call('CLUSTER', 'SETSLOT', slot, 'NODE', second.id);
  expect(await contentsOf([first.server.port, second.server.port])).toEqual(
    await contentsOf([respPort]),
  );
});
