/** The behavior particular to Thrift, on a real node. The conformance suite has the rest. */
import { connect, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  type CacheClient,
  clientOn,
  PROTOCOL_NAMES,
  type ProtocolName,
  thrift,
  types,
} from '../support/thriftClient.js';
import { startServer, type TestServer } from './support/server.js';

const TOKEN = 'the-token-of-the-thrift-tests-0123456789';
const { fromBigInt, toBigInt } = thrift;
const { Reason } = types;
const value = { data: Buffer.from('value') };
const sockets: Socket[] = [];
let server: TestServer;

beforeAll(async () => {
  const environment = { ORLOP_AUTH_TOKEN: TOKEN };
  server = await startServer({ flags: ['--thrift-port', '0'], environment });
});

afterAll(async () => {
  // The connections are still open, and must not delay the shutdown.
  expect(await server.stop()).toEqual({ code: 0, signal: null });
  for (const socket of sockets) socket.destroy();
});

function open(protocol: ProtocolName): CacheClient {
  const socket = connect(server.thriftPort, '127.0.0.1').on('error', () => {});
  sockets.push(socket);
  return clientOn(socket, protocol);
}

describe.each(PROTOCOL_NAMES)('Thrift with the %s protocol', (protocol) => {
  const keyOf = (name: string): Buffer => Buffer.from(`${protocol}:${name}`);
  let cache: CacheClient;

  beforeAll(async () => {
    cache = open(protocol);
    await cache.login({ token: TOKEN });
  });

  it('refuses calls until a login succeeds', async () => {
    const stranger = open(protocol);
    const refused = { name: 'CacheError', status: 'UNAUTHENTICATED' };
    await expect(stranger.get(keyOf('a'))).rejects.toMatchObject(refused);
    await expect(stranger.login({ token: 'wrong' })).rejects.toMatchObject(refused);
    await expect(stranger.scan({})).rejects.toMatchObject(refused);
    const both = stranger.login({ token: TOKEN, username: 'a' });
    await expect(both).rejects.toMatchObject({ status: 'BAD_REQUEST' });
    await stranger.login({ token: TOKEN });
    expect((await stranger.get(keyOf('a'))).found).toBe(false);
  });

  it('keeps every bit of a version above 2^53', async () => {
    const key = keyOf('version');
    const version = toBigInt((await cache.put({ key, value })).version as never);
    expect(version).toBeGreaterThan(2n ** 53n);
    const headers = { authorization: `Bearer ${TOKEN}` };
    const reply = await fetch(`${server.httpUrl}/v1/keys/${key}`, { headers });
    expect(reply.headers.get('etag')).toBe(`"${version}"`);
    for (const near of [version - 1n, version + 1n]) {
      const result = await cache.remove({ key, if_version: fromBigInt(near) });
      expect(result).toMatchObject({ applied: false, reason: Reason.VERSION_MISMATCH });
    }
    expect((await cache.remove({ key, if_version: fromBigInt(version) })).applied).toBe(true);
  });

  it('counts exactly at both ends of the 64-bit range', async () => {
    for (const [initial, delta] of [
      [2n ** 53n, 1n],
      [2n ** 63n - 2n, 1n],
      [0n, -(2n ** 63n)],
    ] as const) {
      const request = { key: keyOf(`${initial}`), initial: fromBigInt(initial) };
      const { counter } = await cache.increment({ ...request, delta: fromBigInt(delta) });
      expect(toBigInt(counter as never)).toBe(initial + delta);
    }
    const beyond = cache.increment({ key: keyOf(`${2n ** 63n - 2n}`) });
    await expect(beyond).rejects.toMatchObject({ status: 'OVERFLOW' });
  });

  it('gives each entry of a batch its own result', async () => {
    const [text, missing, empty] = [keyOf('text'), keyOf('missing'), Buffer.alloc(0)];
    await cache.put({ key: text, value });
    const requests = [text, missing, empty].map((key) => ({ key }));
    expect(await cache.touch_batch(requests)).toMatchObject([
      { applied: true, reason: null, error: null },
      { applied: false, reason: Reason.NOT_FOUND, error: null },
      { applied: false, reason: null, error: { status: 'BAD_REQUEST' } },
    ]);
    expect(await cache.increment_batch(requests.slice(0, 2))).toMatchObject([
      { applied: false, error: { status: 'NOT_A_NUMBER' } },
      { applied: true, counter: fromBigInt(1n) },
    ]);
    expect(await cache.get_batch([])).toEqual([]);
  });

  it('accepts a batch of 1000 entries with every field, and no more', async () => {
    const one = fromBigInt(1n);
    const custom = { ...value, encoding: types.Encoding.CUSTOM, type_name: 'mine' };
    const flags = { keep_ttl: false, if_absent: false, if_present: true };
    const request = { key: keyOf('none'), value: custom, ttl_ms: one, if_version: one, ...flags };
    const results = await cache.put_batch(Array(1000).fill(request));
    expect(results.map(({ reason }) => reason)).toEqual(Array(1000).fill(Reason.NOT_FOUND));
    const tooMany = cache.get_batch(Array(1001).fill(keyOf('a')));
    await expect(tooMany).rejects.toMatchObject({ status: 'TOO_LARGE' });
  });

  it('refuses invalid arguments with the declared exception', async () => {
    const key = keyOf('invalid');
    const calls = [
      cache.get(key, 4 as never),
      cache.put({ key, value: { ...value, encoding: 6 as never } }),
      cache.put({ key, value, ttl_ms: fromBigInt(-1n) }),
      cache.scan({ limit: 1001 }),
    ];
    const refused = { reason: { status: 'BAD_REQUEST' } };
    expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => refused));
  });

  it('scans keys that are not UTF-8', async () => {
    const key = Buffer.concat([keyOf('binary:'), Buffer.of(0xff, 0)]);
    await cache.put({ key, value });
    const keys: Buffer[] = [];
    let cursor = '';
    do {
      const page = await cache.scan({ prefix: `${protocol}:binary:`, cursor });
      keys.push(...page.keys);
      cursor = page.cursor ?? '';
    } while (cursor !== '');
    expect(keys).toEqual([key]);
  });
});

it('says which Node the Thrift port needs if the library cannot be loaded', async () => {
  // This is how Node behaves before 20.19 and 22.12.
  const environment = { NODE_OPTIONS: '--no-experimental-require-module' };
  const starting = startServer({ flags: ['--thrift-port', '0'], environment });
  await expect(starting).rejects.toThrow('--thrift-port needs Node 20.19, 22.12 or later');
});
