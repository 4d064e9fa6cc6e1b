/** `orlop import` from real Redis servers. */

import { connect, createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { DatabaseMap } from '../../src/cli/import/databaseMap.js';
import { writeItem } from '../../src/cli/import/itemWriter.js';
import { DIFFERENT } from '../../src/cli/import/keyCopier.js';
import { RespConnection, SourceError } from '../../src/cli/import/respConnection.js';
import { SourceScan } from '../../src/cli/import/sourceScan.js';
import { RawClient } from '../../src/cli/rawClient.js';
import type { ReadResult } from '../../src/client/calls/singleCall.js';
import { RESTORE_COLLECTION } from '../../src/protocol/collections.js';
import { errorOfStatus } from '../../src/protocol/errors.js';
import type { Request } from '../../src/protocol/request.js';
import { encodeCall } from '../../src/protocol/resp/call.js';
import { STATUS } from '../../src/protocol/status.js';
import { readText } from '../../src/protocol/text.js';
import { OP_CALL } from '../../src/protocol/wire.js';
import { makeAuthority, makeCertificate } from '../e2e/support/certificates.js';
import { type CliOptions, orlop } from '../e2e/support/cli.js';
import { NO_FAULTS, SHARDED } from '../e2e/support/cluster.js';
import { fetchMetric } from '../e2e/support/documents.js';
import { freePort } from '../e2e/support/ports.js';
import { SecretFolder } from '../e2e/support/security.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { TestCluster } from '../e2e/support/testCluster.js';
import { listenInTest } from '../support/listen.js';
import { type RedisServer, startRedis } from '../support/redisServer.js';
import { RespClient, type RespCommand } from '../support/respClient.js';
import {
  type ClusterRedis,
  contentsOf,
  follow,
  migrateSlot,
  RandomWriter,
  startRedisCluster,
} from './importSupport.js';

const BINARY = Buffer.from([0xff, 0x00, 0x0d, 0x0a, 0xc3]);

let redis: RedisServer;
let node: TestServer;
let source: RespClient;
let target: RespClient;

const importFrom = (url: string, flags: string[] = [], options?: CliOptions) =>
  orlop(['import', url, '--url', node.url, '--json', '--timeout', '30s', ...flags], options);

beforeAll(async () => {
  const flags = ['--resp-port', '0', '--max-value', '256kb'];
  [redis, node] = await Promise.all([startRedis(['--databases', '32']), startServer({ flags })]);
  source = await RespClient.connect(redis.port);
  target = await RespClient.connect(node.respPort);
});

beforeEach(() => Promise.all([source.call('FLUSHALL'), target.call('FLUSHALL')]));

afterAll(async () => {
  await Promise.all([source.close(), target.close()]);
  await Promise.all([redis.stop(), node.stop()]);
});

describe('orlop import', () => {
  it('says how many keys did not fit, and exits with 1 @nightly', async () => {
    const small = await startServer({
      flags: ['--memory', '16mb', '--quota', '1=64kb:noeviction'],
    });
    onTestFinished(async () => void (await small.stop()));
    const value = 'v'.repeat(20_000);
    await source.pipeline(Array.from({ length: 1000 }, (_, n): RespCommand => ['SET', n, value]));
    const run = (...flags: string[]) =>
      orlop(['import', redis.url, '--url', small.url, '--timeout', '30s', ...flags]);
    expect(await run()).toMatchObject({
      code: 1,
      stdout: 'imported 1000 keys\n',
      stderr: expect.stringMatching(/incomplete: memory is full: \d{3} keys were evicted/),
    });
    expect(await run('--map', '0:1')).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/^imported 3 keys\nskipped 997 for which a quota/),
    });
  });

  it('copies every type with its TTL, byte for byte', async () => {
    const many = Array.from({ length: 3000 }, (_, at): RespCommand => ['SET', `key:${at}`, at]);
    const members = Array.from({ length: 600 }, (_, at) => [at % 7, `member:${at}`]).flat();
    await source.pipeline([
      ...many,
      ['SET', BINARY, BINARY, 'EX', 1000],
      ['SET', 'empty', ''],
      ['HSET', 'hash', 'a', 1, BINARY, BINARY, '', ''],
      ['RPUSH', 'list', 'b', 'a', 'b', BINARY],
      ['SADD', 'set', 1, 2, 3],
      ['ZADD', 'ranks', '-inf', 'low', 'inf', 'high', 0.1, BINARY, 1e-300, 'tiny', ...members],
      ['EXPIRE', 'ranks', 1000],
    ]);
    const result = await importFrom(redis.url);
    expect(JSON.parse(result.stdout)).toEqual({ imported: 3006, skipped: {} });
    expect(result.code).toBe(0);
    const reads: RespCommand[] = [
      ['DBSIZE'],
      ['GET', BINARY],
      ['GET', 'empty'],
      ['INCR', 'key:2999'],
      ['HGETALL', 'hash'],
      ['LRANGE', 'list', 0, -1],
      ['SMEMBERS', 'set'],
      ['ZADD', 'ranks', 3, 'member:300x'],
      ['ZRANGE', 'ranks', 0, -1, 'WITHSCORES'],
      ['TTL', 'hash'],
    ];
    for (const read of reads) expect(await target.raw(...read)).toBe(await source.raw(...read));
    for (const key of [BINARY, 'ranks']) {
      expect(await target.call('TTL', key)).toBeGreaterThan(500);
      expect(await target.call('TTL', key)).toBeLessThanOrEqual(1000);
    }
  });

  it('lowers a TTL to the longest that Orlop has', async () => {
    await source.pipeline([
      ['SET', 'string', 1, 'EX', 100 * 365 * 86_400],
      ['RPUSH', 'list', 'a'],
      ['RPUSH', 'large list', ...Array.from({ length: 3000 }, () => 'v'.repeat(100))],
      ['PEXPIREAT', 'list', String(2n ** 62n)],
      ['EXPIRE', 'large list', 2 ** 31],
    ]);
    const follower = follow(redis.url, node.url);
    await follower.next(/safe to switch/);
    expect(await follower.stop()).toMatchObject({ code: 0 });
    for (const key of ['string', 'list', 'large list'])
      expect(await target.call('TTL', key)).toBeGreaterThan(2 ** 30 - 3600);
  });

  it('tells a key that it has copied before from one with any other value', async () => {
    const variants: [original: RespCommand, ...changes: RespCommand[]][] = [
      [['SET', 41], ['INCR'], ['SETRANGE', 2, 'x']],
      [
        ['HSET', 'a', 1, 'b', 2],
        ['HDEL', 'a'],
        ['HSET', 'c', 3],
        ['HINCRBY', 'b', 1],
      ],
      [['RPUSH', 'a', 'b'], ['LPOP'], ['LSET', 0, 'b'], ['SET', 'ab']],
      [
        ['SADD', 'a', BINARY],
        ['SREM', 'a'],
        ['SADD', ''],
      ],
      [
        ['ZADD', '-inf', 'a', 0.1, 'b'],
        ['ZINCRBY', 1e-9, 'b'],
        ['ZREM', 'a'],
      ],
    ];
    const on = (key: string, [name = '', ...rest]: RespCommand) => [name, key, ...rest];
    const changes: RespCommand[] = [];
    for (const [original, ...others] of variants) {
      await source.call(...on(`same:${original[0]}`, original));
      for (const change of others) {
        await source.call(...on(`changed:${changes.length}`, original));
        changes.push(on(`changed:${changes.length}`, change));
      }
    }
    await importFrom(redis.url);
    await target.pipeline(changes);
    const result = await importFrom(redis.url);
    const skipped = { 'already in Orlop': variants.length, [DIFFERENT]: changes.length };
    expect(JSON.parse(result.stdout)).toEqual({ imported: 0, skipped });
    expect(result.code).toBe(1);
  });

  it('writes a large collection once, with its TTL, and keeps one that exists', async () => {
    const names = Array.from({ length: 5000 }, (_, at) => `m${at}`);
    await source.pipeline([
      ['ZADD', 'zset', '-inf', BINARY, ...names.flatMap((name, at) => [(at % 50) / 8, name])],
      ['HSET', 'hash', ...names.flatMap((name, at) => [name, at])],
      ['SADD', 'set', ...names],
      ['RPUSH', 'list', ...names, 'x'.repeat(20_000)],
      ['EXPIRE', 'list', 1000],
    ]);
    const writes = () => fetchMetric(node, /^orlop_store_operations_total.*"set"/);
    const before = await writes();
    for (const imported of [4, 0])
      expect(JSON.parse((await importFrom(redis.url)).stdout)).toMatchObject({ imported });
    expect((await writes()) - before).toBe(4);
    expect(await contentsOf([node.respPort])).toEqual(await contentsOf([redis.port]));
  });

  it('sends what exceeds the budget in parts, and leaves no fragment @nightly', async () => {
    const flags = ['--resp-port', '0', '--max-value', '512kb', '--max-work', '5000'];
    const strict = await startServer({ flags });
    onTestFinished(async () => void (await strict.stop()));
    const names = Array.from({ length: 20_001 }, (_, at) => `m${at}`);
    await source.pipeline([
      ['ZADD', 'zset', ...names.flatMap((name, at) => [at % 50, name])],
      ['HSET', 'hash', ...names.flatMap((name, at) => [name, at])],
      ['SADD', 'set', ...names],
      ['RPUSH', 'list', ...names],
      ['HSET', 'wide', ...names.slice(0, 9).flatMap((name) => [name.padEnd(45_000), name])],
      ['RPUSH', 'long', ...names.map((name) => name.padEnd(40))],
      ['RPUSH', 'too-large', ...names, 'x'.repeat(600_000)],
      ['RPUSH', 'beyond-a-frame', ...names.map((name) => name.padEnd(100))],
      ['EXPIRE', 'list', 1000],
    ]);
    const result = await orlop(['import', redis.url, '--url', strict.url, '--timeout', '30s']);
    expect([result.code, result.stdout]).toEqual([1, 'imported 7 keys\nskipped 1 too large\n']);
    await source.call('DEL', 'too-large');
    expect(await contentsOf([strict.respPort])).toEqual(await contentsOf([redis.port]));
  });

  it('can send each part twice, and notices a key that vanishes between parts', async () => {
    let disturb: 'repeat' | 'evict' | undefined = 'repeat';
    class Disturbed extends RawClient {
      override async send<T>(request: Request, read: ReadResult<T>): Promise<T> {
        if (Buffer.from((request.value ?? '') as Uint8Array).includes(RESTORE_COLLECTION))
          throw errorOfStatus(STATUS.TOO_LARGE);
        const result = await super.send(request, read);
        if (disturb === 'repeat') return super.send(request, read);
        if (disturb === 'evict') await target.call('FLUSHDB');
        disturb = undefined;
        return result;
      }
    }
    const connection = { url: node.url, urls: [node.url], token: undefined, tls: undefined };
    const client = new Disturbed({ ...connection, timeoutMs: 30_000 });
    onTestFinished(() => client.close());
    const words = Array.from({ length: 5000 }, (_, at) => String(at));
    const value = words.map((word) => Buffer.from(word));
    const item = { type: 'list', value, ttlMs: Infinity };
    const write = () =>
      writeItem(client, 0, Buffer.from('list'), item, { ttl: Infinity, ifAbsent: false });
    await write();
    expect(await target.call('LRANGE', 'list', 0, -1)).toEqual(words);
    disturb = 'evict';
    await expect(write()).rejects.toThrow('between its parts');
    expect(await target.call('EXISTS', 'list')).toBe(0);
  });

  it('keeps the deadlines of hash fields, also in parts, and compares them', async () => {
    const pairs = Array.from({ length: 3000 }, (_, n) => [`f${n}`, 'x'.repeat(100)]).flat();
    await source.pipeline([
      ['HSET', 'small', 'f1', 1, 'f2', 2, 'f3', 3],
      ['HSET', 'large', ...pairs],
      ...['small', 'large'].map((key) => ['HPEXPIREAT', key, 4e12, 'FIELDS', 2, 'f3', 'f2']),
      ['EXPIRE', 'small', 1000],
    ]);
    const run = async () => JSON.parse((await importFrom(redis.url, [])).stdout);
    expect(await run()).toEqual({ imported: 2, skipped: {} });
    for (const key of ['small', 'large']) {
      const deadlines = await target.call('HPEXPIRETIME', key, 'FIELDS', 3, 'f1', 'f2', 'f3');
      expect(deadlines).toEqual([-1, 4e12, 4e12]);
      expect(await target.call('HLEN', key)).toBe(await source.call('HLEN', key));
    }
    expect(await target.call('TTL', 'small')).toBeGreaterThan(0);
    await source.call('HPERSIST', 'small', 'FIELDS', 1, 'f2');
    expect((await run()).skipped).toEqual({
      'already in Orlop': 1,
      'already in Orlop with another value': 1,
    });
  });

  it('copies streams with their groups, consumers and pending entries', async () => {
    const value = 'v'.repeat(1000);
    const lines = `XGROUP CREATE empty g $ MKSTREAM; XSETID empty 7; EXPIRE small 1000
      XGROUP CREATE small long 2; XGROUP CREATE small g 0; XGROUP CREATECONSUMER small g idle
      XREADGROUP GROUP g b COUNT 2 STREAMS small >; XREADGROUP GROUP g aa COUNT 1 STREAMS small >
      XCLAIM small g aa 0 1 RETRYCOUNT 5; XDEL small 2; XTRIM small MAXLEN 3
      XGROUP CREATE large g 0; XREADGROUP GROUP g c COUNT 300 STREAMS large >`;
    await source.pipeline([
      ...Array.from({ length: 5 }, (_, n) => ['XADD', 'small', n + 1, BINARY, n, BINARY, '']),
      ...Array.from({ length: 600 }, () => ['XADD', 'large', '*', 'f', value]),
      ...lines.split(/; |\n */).map((line) => line.split(' ')),
    ]);
    expect(JSON.parse((await importFrom(redis.url)).stdout)).toEqual({ imported: 3, skipped: {} });
    const again = JSON.parse((await importFrom(redis.url)).stdout);
    expect(again).toEqual({ imported: 0, skipped: { 'already in Orlop': 3 } });
    expect(await target.call('TTL', 'small')).toBeGreaterThan(900);
    const stateOf = async (client: RespClient, key: string) => [
      (await client.raw('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0)).replace(
        /(radix|idmp)-\S+\s+:\d+/g,
        '',
      ),
      await client.raw('XREADGROUP', 'GROUP', 'g', 'aa', 'STREAMS', key, 0),
      await client.raw('XREADGROUP', 'GROUP', 'g', 'aa', 'COUNT', 2, 'STREAMS', key, '>'),
    ];
    for (const key of ['empty', 'small', 'large'])
      expect(await stateOf(target, key)).toEqual(await stateOf(source, key));
  });

  it('counts and names what it skips, and exits with 1', async () => {
    await source.pipeline([
      ['SET', 'fine', 1],
      ['ARSET', 'events', 0, 'a'],
      ['SET', '', 1],
      ['SET', 'over-max-value', 'x'.repeat(300_000)],
      ['RPUSH', 'long-list', 'x'.repeat(150_000), 'y'.repeat(300_000)],
      ['SET', 'over-max-size', 'x'.repeat(2_000_000)],
      ['CONFIG', 'RESETSTAT'],
    ]);
    const result = await importFrom(redis.url, ['--max-size', '1mb', '--list-skipped']);
    expect(JSON.parse(result.stdout)).toEqual({
      imported: 1,
      skipped: {
        'of the unsupported type array': 1,
        'with an empty or too long name': 1,
        'too large': 3,
      },
    });
    expect(result.code).toBe(1);
    expect(result.stderr).toContain('skipped events: of the unsupported type array');
    expect(await source.call('INFO', 'commandstats')).toContain('cmdstat_get:calls=2,');
  });

  it('keeps existing keys unless told otherwise, and selects by database and glob', async () => {
    await source.pipeline([
      ['SELECT', 2],
      ['MSET', 'user:1', 'old', 'user:2', 'old', 'other', 'old'],
      ['RPUSH', 'user:list', 'old'],
      ['SELECT', 0],
    ]);
    await target.call('SET', 'user:1', 'new');
    await target.call('RPUSH', 'user:list', 'new');
    const kept = await importFrom(`${redis.url}/2`, ['--match', 'user:*', '--map', '2:0']);
    expect(JSON.parse(kept.stdout)).toEqual({ imported: 1, skipped: { [DIFFERENT]: 2 } });
    expect(kept.code).toBe(1);
    expect(await target.call('MGET', 'user:1', 'user:2', 'other')).toEqual(['new', 'old', null]);
    await importFrom(`${redis.url}/2`, ['--replace', '--map', '2:0']);
    expect(await target.call('MGET', 'user:1', 'other')).toEqual(['old', 'old']);
    expect(await target.call('LRANGE', 'user:list', 0, -1)).toEqual(['old']);
  });

  it('copies all databases, and nothing while one of them has no place', async () => {
    // Its name looks like the stored form of a key in database 1.
    const marked = Buffer.from([0xff, 0x01, 0x6b]);
    for (const database of [1, 20, 21, 0]) {
      await source.pipeline([
        ['SELECT', database],
        ['MSET', 'k', database, marked, database],
        ['RPUSH', 'list', database],
      ]);
    }
    const refused = await importFrom(redis.url, ['--map', '21:none']);
    expect(refused.stderr).toContain("the source's database 20 has keys");
    expect(refused.code).toBe(2);
    expect(await target.call('DBSIZE')).toBe(0);
    const result = await importFrom(redis.url, ['--map', '20:3', '--map', '21:none']);
    expect(JSON.parse(result.stdout)).toEqual({ imported: 9, skipped: {} });
    expect(result.code).toBe(0);
    for (const [database, value] of [
      [1, '1'],
      [3, '20'],
      [0, '0'],
    ] as const) {
      await target.call('SELECT', database);
      expect(await target.call('MGET', 'k', marked)).toEqual([value, value]);
      expect(await target.call('LRANGE', 'list', 0, -1)).toEqual([value]);
    }
  });

  it('reports with --check what would not work, without a node and without values', async () => {
    const check = (...flags: string[]) =>
      orlop(['import', redis.url, '--check', '--url', '127.0.0.1:1', '--timeout', '30s', ...flags]);
    await source.pipeline([
      ['CONFIG', 'RESETSTAT'],
      ['SET', 'large', 'x'.repeat(300_000)],
      ['BITPOS', 'large', 1],
      ['PFCOUNT', 'absent'],
      ['BLPOP', 'absent', 0.001],
      ['SADD', 'long', ...Array.from({ length: 1001 }, (_, at) => at)],
    ]);
    const fine = await check();
    expect(fine.stdout).toMatch(/^0 +0 +string +1 /m);
    expect(fine.stdout).toContain('found 0 problems');
    expect(fine.code).toBe(0);
    await source.pipeline([
      ['CONFIG', 'REWRITE'],
      ['EVAL', 'return 1', 0],
      ['CONFIG', 'SET', 'notify-keyspace-events', 'Ex'],
      ['ARSET', 'events', 0, 'a'],
      ['ARSET', 'events', 1, 'b'],
      ['HSET', 'hash', 'a', 1],
      ['HEXPIRE', 'hash', 1000, 'FIELDS', 1, 'a'],
      ['SELECT', 20],
      ['SET', 'key', 1],
      ['SELECT', 0],
    ]);
    const result = await check('--json', '--max-value', '256kb');
    await source.call('CONFIG', 'SET', 'notify-keyspace-events', '');
    const { problems, warnings } = JSON.parse(result.stdout);
    expect(problems).toEqual([
      'the command ARSET is not supported (2 calls)',
      expect.stringContaining("the source's database 20 has keys"),
      'an import would skip 1 key of the unsupported type array',
      'an import would skip 1 key too large',
    ]);
    expect(warnings).toEqual([
      'the administrative command CONFIG REWRITE is not supported (1 call)',
      expect.stringMatching(/^the source has run EVAL: .* "orlop cluster unshard"/),
      'Redis sends keyspace notifications; start Orlop with --notify-keyspace-events xE',
    ]);
    expect(result.code).toBe(1);
    expect(await source.call('INFO', 'commandstats')).not.toMatch(/cmdstat_(get|smembers):/);
  });

  it('works with the documented permissions, and never prints the password', async () => {
    const rules = ['+@read', '+select', '+info', '+cluster|slots', '+cluster|nodes', '+asking'];
    await source.pipeline([
      ['ACL', 'SETUSER', 'reader', 'on', '>pass/word', '~app:*', ...rules],
      ['HSET', 'app:1', 'a', 1],
      ['SET', 'private', 1],
    ]);
    const host = `127.0.0.1:${redis.port}`;
    const variables = { REDISCLI_AUTH: 'pass/word' };
    const result = await importFrom(`redis://reader@${host}`, [], { variables });
    const skipped = { 'not readable by the Redis user': 1 };
    expect(JSON.parse(result.stdout)).toEqual({ imported: 1, skipped });
    const inUrl = await importFrom(`redis://reader:pass%2Fword@${host}`, ['--match', 'app:*']);
    expect(inUrl.code).toBe(0);
    for (const [url, code] of [
      [`redis://reader:wrong-secret@${host}`, 4],
      [`http://reader:wrong-secret@${host}`, 2],
      [`redis://reader:wrong-secret@127.0.0.1:${await freePort()}`, 3],
    ] as const) {
      const failed = await importFrom(url);
      expect(failed.code, url).toBe(code);
      expect(failed.stdout + failed.stderr).not.toContain('wrong-secret');
    }
  });

  it('reads a source over TLS, and verifies its certificate', async () => {
    const folder = new SecretFolder();
    const issuer = await makeAuthority();
    const { cert, key } = await makeCertificate({ issuer, hosts: ['localhost'] });
    const port = await freePort();
    const secure = await startRedis([
      ...['--tls-port', `${port}`, '--tls-auth-clients', 'no'],
      ...['--tls-cert-file', folder.write('cert.pem', cert)],
      ...['--tls-key-file', folder.write('key.pem', key)],
    ]);
    onTestFinished(() => secure.stop());
    const client = await RespClient.connect(secure.port);
    await client.call('SET', 'secure', 'yes');
    await client.close();
    const ca = ['--source-tls-ca', folder.write('ca.pem', issuer.cert)];
    for (const [url, flags, code, message] of [
      [`rediss://localhost:${port}`, [], 3, 'unable to verify'],
      [`rediss://127.0.0.1:${port}`, ca, 3, 'does not match'],
      [secure.url, ca, 2, 'needs a rediss:// source'],
      [`rediss://localhost:${port}`, ca, 0, '"imported"'],
    ] as const) {
      const result = await importFrom(url, [...flags]);
      expect(result.stdout + result.stderr).toContain(message);
      expect(result.code, url).toBe(code);
      expect(await target.call('GET', 'secure')).toBe(code === 0 ? 'yes' : null);
    }
  });

  it('reads a source that lists no databases and tells no sizes, but no Sentinel', async () => {
    const many = Array.from({ length: 300 }, (_, n) => `${n}`.padEnd(100));
    await source.pipeline([
      ['SET', 'small', 1],
      ['SET', 'string', many.join()],
      ['HSET', 'hash', ...many],
      ['RPUSH', 'list', ...many],
      ['SADD', 'set', ...many],
      ['ZADD', 'zset', ...many.flatMap((it) => [0, it])],
      ...many.map((it): RespCommand => ['XADD', 'stream', '*', 'field', it]),
      ['SELECT', 3],
      ['HSET', 'other', 'a', 1],
      ['SELECT', 0],
    ]);
    let mode = 'standalone';
    // The replacements keep the lengths of the strings.
    const relay = createServer((client) => {
      const server = connect(redis.port, '127.0.0.1').setEncoding('latin1');
      for (const socket of [client, server]) socket.on('error', () => undefined);
      client.setEncoding('latin1').on('close', () => server.destroy());
      client.on('data', (text: string) =>
        server.write(text.replaceAll('keyspace', 'xxxxxxxx').replaceAll('MEMORY', 'XXXXXX')),
      );
      server.on('data', (text: string) => client.write(text.replace('standalone', mode), 'latin1'));
    });
    const url = `redis://127.0.0.1:${await listenInTest(relay)}`;
    const { code, stdout } = await importFrom(url, ['--max-size', '10kb']);
    expect([code, JSON.parse(stdout)]).toEqual([1, { imported: 2, skipped: { 'too large': 6 } }]);
    mode = 'sentinel  ';
    const stderr = expect.stringContaining('is a Sentinel');
    expect(await importFrom(url)).toMatchObject({ code: 2, stderr });
  });

  it('gives up on a source that does not reply', async () => {
    const silent = createServer((socket) => socket.resume().on('error', () => undefined));
    const port = await listenInTest(silent);
    const result = await importFrom(`redis://127.0.0.1:${port}`, ['--timeout', '2s']);
    expect(result.stdout + result.stderr).toContain('no reply within 2000 ms');
    expect(result.code).toBe(3);
  });

  it('parses replies that arrive byte by byte, and refuses another protocol', async () => {
    const text =
      '*3\r\n$4\r\n\r\n\r\n\r\n*2\r\n:-12\r\n*0\r\n$-1\r\n-ERR no\r\n+OK\r\n$0\r\n\r\nHTTP/1.1\r\n';
    const slow = createServer({ noDelay: true }, (socket) => {
      socket
        .on('error', () => undefined)
        .once('data', async () => {
          for (const byte of text) await sleep(1, socket.write(byte));
        });
    });
    const url = new URL(`redis://127.0.0.1:${await listenInTest(slow)}`);
    const options = { url, password: undefined, ca: undefined, timeoutMs: 30_000 };
    const connection = new RespConnection(options);
    await connection.opened;
    const [four, fifth] = [connection.send([['A'], ['B'], ['C'], ['D']]), connection.send([['E']])];
    await expect(fifth).rejects.toThrow('not in the Redis protocol');
    const nested = [Buffer.from('\r\n\r\n'), [-12, []], null];
    expect(await four).toEqual([nested, new SourceError('B', 'ERR no'), 'OK', Buffer.alloc(0)]);
  });

  it('reads all masters of a Redis Cluster, also while a slot migrates', async () => {
    const masters = await startRedisCluster();
    for (const { client } of masters) {
      // Each master stores its own half, and answers MOVED for the rest.
      await client.pipeline(Array.from({ length: 100 }, (_, at) => ['SADD', `key:${at}`, at]));
    }
    const result = await importFrom(masters[0]?.server.url ?? '');
    expect(JSON.parse(result.stdout)).toEqual({ imported: 100, skipped: {} });
    expect(await target.call('DBSIZE')).toBe(100);

    // A key moves to a master after its scan. The slot stays in migration.
    const url = new URL(masters[0]?.server.url ?? '');
    const options = { url, password: undefined, ca: undefined, timeoutMs: 30_000 };
    const scan = new SourceScan(options, new DatabaseMap(url, []), () => undefined);
    onTestFinished(() => scan.close());
    // {b} is on the first of `masters`, and {a} on the second.
    await masters[0]?.client.call('MSET', '{b}1', 1, '{b}2', 2);
    await masters[1]?.client.call('MSET', '{a}1', 1, '{a}2', 2);
    const found = new Map<string, string>();
    let tag: string | undefined;
    for await (const { source: server, keys } of scan.pages('{*')) {
      if (tag === undefined) {
        const isFirst = server.url.port === url.port;
        const [to, from] = isFirst ? masters : [...masters].reverse();
        if (to === undefined || from === undefined) throw new Error('a master is missing');
        tag = isFirst ? '{a}' : '{b}';
        const slot = Number(await to.client.call('CLUSTER', 'KEYSLOT', tag));
        const idOf = async ({ client }: typeof to) => String(await client.call('CLUSTER', 'MYID'));
        await to.client.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', await idOf(from));
        await from.client.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', await idOf(to));
        const migrate = ['MIGRATE', '127.0.0.1', to.server.port, `${tag}1`, 0, 30_000] as const;
        expect(await from.client.call(...migrate)).toBe('OK');
      }
      for (const key of keys)
        found.set(String(key), String((await server.read(await server.describe(key)))?.value));
    }
    expect(Object.fromEntries(found)).toEqual({
      '{a}1': '1',
      '{a}2': '2',
      '{b}1': '1',
      '{b}2': '2',
    });
    expect(scan.isComplete).toBe(true);
  });
});

describe('orlop import --follow', () => {
  const SAFE = /^safe to switch: backlog \d+ keys/m;
  const EQUAL = { skipped: {}, different: 0 };
  const CLUSTER_FLAGS = [...NO_FAULTS, '--resp-port', '0', ...SHARDED];

  it('ends equal under random writes, a flush, a swap and lost connections', async () => {
    const rules = ['+@read', '+select', '+info', '+ping', '+client|id', '+client|tracking'];
    const subscribe = ['+subscribe', '&__redis__:invalidate'];
    await source.call('ACL', 'SETUSER', 'follower', 'on', '>secret', '~*', ...rules, ...subscribe);
    await target.pipeline([
      ['SELECT', 9],
      ['SET', 'key:1', 'of another application'],
      ['SELECT', 0],
    ]);
    const writer = await RandomWriter.connect([redis.port], [0, 1, 20]);
    await writer.write(1000);
    writer.start();
    const url = `redis://follower:secret@127.0.0.1:${redis.port}`;
    const run = follow(url, node.url, ['--map', '20:2']);
    await run.next(SAFE);
    const events: [RespCommand, RegExp][] = [
      [['FLUSHDB'], /flushed/],
      [['SWAPDB', 1, 20], /swapped/],
      [['CLIENT', 'KILL', 'TYPE', 'pubsub'], /copying all keys again/],
      [['CLIENT', 'KILL', 'USER', 'follower'], /copying all keys again/],
    ];
    for (const [command, message] of events) {
      await source.call(...command);
      await run.next(message);
      await run.next(SAFE);
      await writer.write(200);
    }
    // A database gets its first keys.
    writer.databases.push(3);
    await writer.write(500);
    await writer.stop();
    const { code, summary, stderr } = await run.stop();
    expect([code, summary], `${writer.seed}\n${stderr}`).toMatchObject([0, EQUAL]);
    expect(summary.compared).toBeGreaterThan(50);
    const expected = await contentsOf([redis.port], [0, 1, 20, 3]);
    expect(await contentsOf([node.respPort], [0, 1, 2, 3]), writer.seed).toEqual(expected);
    expect(await contentsOf([node.respPort], [9])).toHaveLength(1);
  });

  it('follows a Redis Cluster into a cluster, as it reshards and fails over @nightly', async () => {
    const cluster = await TestCluster.start(CLUSTER_FLAGS);
    const masters = await startRedisCluster(true);
    const [first, second, replica] = masters as [ClusterRedis, ClusterRedis, ClusterRedis];
    const writer = await RandomWriter.connect(masters.map(({ server }) => server.port));
    await writer.write(500);
    writer.start();
    // The new cluster has keys of its own, which the import must delete.
    const run = follow(first.server.url, cluster.at(0).url, ['--replace']);
    await run.next(SAFE);
    await migrateSlot('{a}', second, first);
    await writer.write(300);
    await expect.poll(() => replica.client.call('INFO', 'replication')).toContain('status:up');
    // The server that the URL names is gone for good.
    await first.server.stop();
    await replica.client.call('CLUSTER', 'FAILOVER', 'TAKEOVER');
    // Redis would take 15 seconds to mark it as failed.
    for (const { client } of [second, replica]) await client.call('CLUSTER', 'FORGET', first.id);
    await run.next(/copying all keys again/);
    await run.next(SAFE);
    await writer.write(500);
    await writer.stop();
    const { code, summary, stderr } = await run.stop();
    expect([code, summary], `${writer.seed}\n${stderr}`).toMatchObject([0, EQUAL]);
    const expected = await contentsOf([second.server.port, replica.server.port]);
    expect(expected.length).toBeGreaterThan(20);
    expect(await contentsOf([cluster.at(1).respPort]), writer.seed).toEqual(expected);
  });

  // A second copy could run after a later part or value, and undo it.
  it('copies what consumers have done, and the highest delivery count stays', async () => {
    const highest = String(2n ** 63n - 1n);
    await source.pipeline([
      ['XGROUP', 'CREATE', 'jobs', 'g', '$', 'MKSTREAM'],
      ['XADD', 'jobs', '1-0', 'a', 1],
      ['XADD', 'jobs', '2-0', 'a', 2],
    ]);
    const run = follow(redis.url, node.url);
    await run.next(/^safe to switch: .* 1 stream once more/m);
    await source.pipeline([
      ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'jobs', '>'],
      ['XACK', 'jobs', 'g', '1-0'],
      ['XCLAIM', 'jobs', 'g', 'c', 0, '2-0', 'RETRYCOUNT', highest],
    ]);
    expect(await run.stop()).toMatchObject({ code: 0, summary: EQUAL });
    expect(await target.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'jobs', '>')).toBeNull();
    await target.call('XAUTOCLAIM', 'jobs', 'g', 'd', 0, '0');
    const pending = await target.raw('XPENDING', 'jobs', 'g', '-', '+', 10);
    expect(pending).toMatch(new RegExp(`^\\*1\r\n.*2-0.*:${highest}\r\n$`, 's'));
  });

  it('does not send a write again while a slow node may still run it', async () => {
    const cluster = await TestCluster.start(CLUSTER_FLAGS);
    const connection = { url: cluster.at(0).url, urls: [], token: undefined, tls: undefined };
    const client = new RawClient({ ...connection, timeoutMs: 30_000 });
    onTestFinished(() => client.close());
    const incrementAll = () =>
      Promise.all(
        Array.from({ length: 50 }, (_, at) => {
          const key = Buffer.from(`n${at}`);
          const value = encodeCall({
            version: 2,
            commands: [[Buffer.from('INCR'), key]],
            watched: [],
          });
          return client.send({ id: 0, opcode: OP_CALL, key, value }, (response) =>
            Number(readText(response.bytes, response.bodyAt + 1, response.bodyEnd)),
          );
        }),
      );
    await incrementAll();
    await cluster.at(2).freeze();
    const delayed = incrementAll();
    await sleep(700);
    cluster.at(2).process.kill('SIGCONT');
    await delayed;
    expect(Math.max(...(await incrementAll()))).toBe(3);
  });

  it('deletes older keys only with --replace, and only those that match', async () => {
    await source.call('MSET', 'app:1', 'new', 'other:1', 'new');
    await target.call('MSET', 'app:1', 'old', 'app:2', 'old', 'other:2', 'old');
    const refused = await importFrom(redis.url, ['--follow', '--match', 'app:?']);
    expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('--replace')]);
    const run = follow(redis.url, node.url, ['--match', 'app:?', '--replace']);
    await run.next(SAFE);
    await source.call('MSET', 'app:3', 'new', 'app:33', 'new', 'other:2', 'new');
    expect((await run.stop()).code).toBe(0);
    const keys = ['app:1', 'app:2', 'app:3', 'app:33', 'other:1', 'other:2'];
    expect(await target.call('MGET', ...keys)).toEqual(['new', null, 'new', null, null, 'old']);
  });

  it('reports the keys that are lost at the end, and the differences in its sample', async () => {
    await source.call('MSET', 'grows', 1, 'shrinks', 'x'.repeat(300_000), 'value', 1, 'ttl', 1);
    await source.call('SET', 'missing', 1);
    const run = follow(redis.url, node.url);
    await run.next(/^caught up: .*skipped 1 too large/m);
    await source.call('SET', 'shrinks', 1);
    await run.next(SAFE);
    await source.call('SET', 'grows', 'x'.repeat(300_000));
    await expect.poll(() => target.call('EXISTS', 'grows')).toBe(0);
    await target.pipeline([
      ['MSET', 'value', 2, 'extra', 1],
      ['EXPIRE', 'ttl', 1000],
      ['DEL', 'missing'],
    ]);
    const { code, summary } = await run.stop();
    expect([code, summary]).toMatchObject([1, { skipped: { 'too large': 1 }, different: 5 }]);
  });

  it.each([[['PEXPIRE', 'session', 1]], [['SET', 'session', 'late']], [['FLUSHALL']]])(
    'ends at %j in Redis, and keeps what writers have already written to Orlop',
    async (command) => {
      await source.call('MSET', 'session', 'old', 'other', 'old');
      const run = follow(redis.url, node.url);
      await run.next(SAFE);
      await target.call('SET', 'session', 'new');
      await source.call(...command);
      const { code, stderr } = await run.result;
      expect([code, stderr]).toEqual([1, expect.stringContaining('has written session')]);
      expect(await target.call('MGET', 'session', 'other')).toEqual(['new', 'old']);
    },
  );

  it('exits with 1 if it is stopped while it cannot follow', async () => {
    const run = follow(redis.url, node.url);
    await run.next(SAFE);
    await source.call('REPLICAOF', '127.0.0.1', await freePort());
    onTestFinished(async () => void (await source.call('REPLICAOF', 'NO', 'ONE')));
    await run.next(/is a replica/);
    expect((await run.stop()).code).toBe(1);
  });
});
