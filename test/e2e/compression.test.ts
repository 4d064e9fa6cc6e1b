/** Compressed values through the client, HTTP, Thrift, Redis commands and the CLI. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect as connectSocket } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync, gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { systemRuntime } from '../../src/base/runtime.js';
import { MIB } from '../../src/base/sizes.js';
import { zlibGzip } from '../../src/base/zlibGzip.js';
import { createClient } from '../../src/client/client.js';
import { type Client, type ClientOptions, connect } from '../../src/client/index.js';
import { nodeSockets } from '../../src/client/platform/nodeSocket.js';
import { streamGzip } from '../../src/client/platform/streamGzip.js';
import type { Gzip } from '../../src/client/runtime.js';
import { MAX_UNCOMPRESSED_BYTES } from '../../src/protocol/compression.js';
import { PackedValue } from '../../src/protocol/value.js';
import { ENCODING_GZIP } from '../../src/protocol/wire.js';
import { tempDir } from '../support/tempDir.js';
import { clientOn } from '../support/thriftClient.js';
import { orlop } from './support/cli.js';
import { startServer, type TestServer } from './support/server.js';

const PAGE = '<li>Grüße</li>'.repeat(500);
const PAGE_BYTES = Buffer.byteLength(PAGE);
const DATA = { page: PAGE };
const CUSTOM = {
  name: 'page',
  encode: (text: string) => Buffer.from(text),
  decode: (bytes: Uint8Array) => Buffer.from(bytes).toString(),
};
const GZIP = { 'accept-encoding': 'gzip' };
const folder = tempDir();
const flags = [
  ...['--data-dir', join(folder, 'data'), '--max-value', '1mb'],
  ...['--thrift-port', '0', '--strong-memory', '1mb'],
];
const clients: Client[] = [];
let server: TestServer;

function open(gzip: Gzip, options?: ClientOptions): Client {
  const runtime = { ...systemRuntime, openSocket: nodeSockets(undefined), gzip };
  const client = createClient(runtime, server.url, { timeoutMs: 60_000, ...options });
  clients.push(client);
  return client;
}

/** Unlike `fetch`, it neither asks for gzip nor decodes it. */
async function http(path: string, headers = {}, method = 'GET', body = '') {
  const sent = request(`${server.httpUrl}/v1/${path}`, { method, headers, agent: false }).end(body);
  const [reply] = (await once(sent, 'response')) as [IncomingMessage];
  return { status: reply.statusCode, headers: reply.headers, body: await buffer(reply) };
}

const metaOf = async (key: string) => JSON.parse(`${(await http(`meta/${key}`)).body}`);
const isCompressed = async (key: string) => 'uncompressed_bytes' in (await metaOf(key));
const asCompressed = (bytes: Uint8Array) => new PackedValue(bytes, ENCODING_GZIP);

const BOMB = gzipSync(Buffer.alloc(MAX_UNCOMPRESSED_BYTES + 1));
const UNREADABLE = {
  bomb: BOMB,
  understated: Buffer.concat([BOMB.subarray(0, -4), Buffer.of(100, 0, 0, 0)]),
  twoMembers: Buffer.concat([BOMB, gzipSync('small')]),
  garbage: Buffer.from('not gzip\x05\0\0\0'),
  empty: Buffer.alloc(0),
};

beforeAll(async () => {
  server = await startServer({ flags });
  const client = open(zlibGzip);
  for (const [key, bytes] of Object.entries(UNREADABLE)) await client.set(key, asCompressed(bytes));
});

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await server?.stop('SIGKILL');
});

describe.each([
  ['zlib', zlibGzip, streamGzip],
  ['streams', streamGzip, zlibGzip],
])('a client that compresses with %s', (name, gzip, otherGzip) => {
  let writer: Client;
  let reader: Client;

  beforeAll(() => {
    writer = open(gzip, { compress: { above: '1kb' } });
    reader = open(otherGzip);
  });

  it.each([
    ['msgpack', PAGE],
    ['msgpack', Buffer.from(PAGE)],
    ['msgpack', DATA],
    ['json', DATA],
    [CUSTOM as never, PAGE],
  ] as const)('writes values that a client without the option reads (%#)', async (as, value) => {
    for (const tags of [['one', 'two'], []]) {
      await writer.withSerializer(as).set('k', value, { tags, ttl: '1h' });
      expect((await metaOf('k')).bytes).toBeLessThan(PAGE_BYTES / 10);
      const view = reader.withSerializer(as);
      expect(await view.getWithMeta('k')).toMatchObject({ value, ttlMs: expect.any(Number) });
      expect(await view.getMany(['k', 'none'])).toEqual([value, undefined]);
      expect(await view.has('k')).toBe(true);
    }
  });

  it('compresses only what is above the threshold and shrinks', async () => {
    const values = { at: 'é'.repeat(512), above: 'é'.repeat(513), random: randomBytes(5000) };
    const keys = Object.keys(values);
    await writer.setMany(Object.entries(values));
    expect(await Promise.all(keys.map(isCompressed))).toEqual([false, true, false]);
    expect(await reader.getMany(keys)).toEqual(Object.values(values));
    const unreadable = writer.set('k', Buffer.alloc(MAX_UNCOMPRESSED_BYTES + 1));
    await expect(unreadable).rejects.toMatchObject({ code: 'TOO_LARGE' });
  });

  it('compresses loaded values, and reads replaced ones', async () => {
    await writer.getOrSet(name, () => DATA);
    expect(await reader.getOrSet(name, () => 'other')).toEqual(DATA);
    expect(await isCompressed(name)).toBe(true);
    expect((await writer.setWithMeta(name, PAGE, { returnOld: true })).old).toEqual(DATA);
    expect((await reader.delWithMeta(name, { returnOld: true })).old).toBe(PAGE);
  });

  it('keeps the order of calls, and lets callers reuse their buffers', async () => {
    const bytes = Buffer.from(PAGE);
    const calls = [
      writer.set('k', bytes),
      writer.get('k'),
      writer.set('k', 'small'),
      writer.set('later', bytes),
      writer.set('k', `${PAGE}\ud800`).catch(({ code }) => code),
      writer.getMany(['k', 'later']),
    ];
    bytes.fill(0);
    const page = Buffer.from(PAGE);
    const expected = [true, page, true, true, 'INVALID_ARGUMENT', ['small', page]];
    expect(await Promise.all(calls)).toEqual(expected);
  });

  it('sends its pending writes when it is closed', async () => {
    const closing = open(gzip, { compress: {} });
    const calls = [closing.set('k', PAGE), closing.setMany([['k', DATA]]), closing.close()];
    expect(await Promise.all(calls)).toEqual([true, 1, undefined]);
    expect(await reader.get('k')).toEqual(DATA);
  });

  it('keeps values uncompressed in the near cache, and reads its own writes', async () => {
    const near = open(gzip, { compress: {}, nearCache: {} });
    await near.set('near', PAGE);
    const bytesAfterRead = () => near.get('near').then(() => near.nearCache?.bytes);
    await expect.poll(bytesAfterRead).toBeGreaterThan(PAGE_BYTES);
    expect(await near.get('near')).toBe(PAGE);
    expect(await Promise.all([near.set('near', DATA), near.get('near')])).toEqual([true, DATA]);
  });

  it('leaves strong keys, siblings and messages uncompressed, as the node demands', async () => {
    const writes = (value: unknown) => [
      writer.strong.set('k', value),
      writer.strong.txn({ onSuccess: [{ op: 'set', key: 'k', value }] }),
      writer.putSibling('siblings', value, ''),
      writer.publish('channel', value),
    ];
    await Promise.all(writes(PAGE));
    const refused = writes(asCompressed(gzipSync(PAGE))).map((it) => it.catch(({ code }) => code));
    expect(await Promise.all(refused)).toEqual(Array(4).fill('BAD_REQUEST'));
  });

  it.each(Object.keys(UNREADABLE))('refuses to read the value "%s"', async (key) => {
    for (const view of [writer, writer.withSerializer('json'), writer.withSerializer('raw')])
      await expect(view.get(key)).rejects.toMatchObject({ code: 'BAD_VALUE' });
  });
});

it('stops decompressing a batch at its deadline', async () => {
  const timeoutMs = 500;
  const decompress = vi.fn((data: Uint8Array, length: number) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, timeoutMs + 10);
    return zlibGzip.decompress(data, length);
  });
  const client = open({ ...zlibGzip, decompress });
  await client.set('slow', asCompressed(gzipSync('text')));
  const reading = client.getMany(['slow', 'slow', 'slow'], { timeoutMs });
  await expect(reading).rejects.toMatchObject({ code: 'TIMEOUT' });
  expect(decompress.mock.calls.length).toBeLessThanOrEqual(1);
});

it.each([true, { above: -1 }, { above: 'big' }, { level: 9 }])(
  'refuses compress: %o',
  (compress) => {
    expect(() => connect(server.url, { compress } as never)).toThrow(/compress|level/);
  },
);

describe('a compressed value', () => {
  let writer: Client;

  beforeAll(async () => {
    writer = open(zlibGzip, { compress: {} });
    const large = { large: 'x'.repeat(MIB), oversized: 'x'.repeat(MIB + 1) };
    await writer.setMany(Object.entries({ page: PAGE, data: DATA, ...large }));
    await writer.withSerializer(CUSTOM).set('custom', PAGE, { tags: ['one'] });
  });

  it.each([
    ['gzip, deflate, br', true],
    ['*', true],
    ['', false],
    ['br', false],
    ['*, gzip;q=0', false],
  ])('is served for Accept-Encoding "%s"', async (accepted, isGzipped) => {
    const sent = { 'accept-encoding': accepted };
    const { headers, body } = await http('keys/page', sent);
    expect(`${isGzipped ? gunzipSync(body) : body}`).toBe(PAGE);
    expect(headers['content-encoding']).toBe(isGzipped ? 'gzip' : undefined);
    expect(headers['content-type']).toBe('text/plain; charset=utf-8');
    const head = await http('keys/page', sent, 'HEAD');
    expect({ ...head.headers, date: '' }).toEqual({ ...headers, date: '' });
    const known = await http('keys/page', { ...sent, 'if-none-match': headers.etag });
    expect(known).toMatchObject({ status: 304, headers: { vary: 'accept-encoding' } });
  });

  it('keeps its content type, and is converted to JSON', async () => {
    const json = await http('keys/data', GZIP);
    expect(JSON.parse(`${json.body}`)).toEqual(DATA);
    expect(json.headers.vary).toBe('accept, accept-encoding');
    const stored = await http('keys/data', { ...GZIP, accept: 'application/vnd.msgpack' });
    expect(stored.headers['content-encoding']).toBe('gzip');
    const custom = await http('keys/custom?inspect', GZIP);
    expect(custom.headers['content-type']).toContain('name=page');
    expect(`${gunzipSync(custom.body)}`).toBe(PAGE);
    expect(await metaOf('page')).toMatchObject({ type: 'text', uncompressed_bytes: PAGE_BYTES });
  });

  it('is decompressed by the node only up to max-value', async () => {
    expect((await http('keys/large')).body.length).toBe(MIB);
    for (const key of ['oversized', ...Object.keys(UNREADABLE)])
      expect((await http(`keys/${key}`)).status, key).toBe(406);
    expect(gunzipSync((await http('keys/oversized', GZIP)).body).length).toBe(MIB + 1);
  });

  it('cannot be written with a content coding, which would be lost', async () => {
    expect((await http('keys/coded', { 'content-encoding': 'gzip' }, 'PUT', 'x')).status).toBe(400);
  });

  it('counts with its uncompressed size in a batch', async () => {
    const items = ['page', 'bomb', 'garbage', 'large', 'large'].map((key) => ({ key }));
    const headers = { 'content-type': 'application/json' };
    const { body } = await http('batch/get', headers, 'POST', JSON.stringify({ items }));
    const results: { value?: { data: string }; code: string }[] = JSON.parse(`${body}`).results;
    const outcomes = results.map(({ value, code }) => value?.data.length ?? code);
    expect(outcomes).toEqual([PAGE.length, 'TOO_LARGE', 'TOO_LARGE', MIB, 'TOO_LARGE']);
  });

  it('is decompressed for Thrift', async () => {
    const socket = connectSocket(server.thriftPort, '127.0.0.1');
    const { value } = await clientOn(socket, 'binary').get(Buffer.from('page'));
    socket.destroy();
    expect(`${value?.data}`).toBe(PAGE);
  });

  it('is gzip for Redis commands, which can copy it but not edit it', async () => {
    expect(`${gunzipSync(await writer.call<Buffer>('GET', 'page', { bytes: true }))}`).toBe(PAGE);
    for (const edit of ['APPEND x', 'SETRANGE 0 x', 'SETBIT 0 1', 'BITFIELD SET u8 0 0']) {
      const [name = '', ...args] = edit.split(' ');
      await expect(writer.call(name, 'page', ...args)).rejects.toThrow('compressed value');
    }
    await expect(writer.incr('page')).rejects.toMatchObject({ code: 'NOT_A_NUMBER' });
    await writer.call('COPY', 'page', 'copy');
    await writer.touch('copy', '1h');
    expect(await writer.get('copy')).toBe(PAGE);
  });

  it('survives a backup, a restore and a restart, and the CLI prints it', async () => {
    const run = (...args: string[]) => orlop([...args, '--url', server.url]);
    await run('backup', join(folder, 'backup'));
    await writer.del('page');
    await run('restore', join(folder, 'backup'));
    await server.stop();
    server = await startServer({ flags });
    expect(await isCompressed('page')).toBe(true);
    expect(`${(await run('get', 'page')).stdout}`).toBe(`${PAGE}\n`);
  });
});
