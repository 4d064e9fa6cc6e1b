/** Clients that misbehave on the gRPC port, written with plain HTTP/2. */
import { once } from 'node:events';
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type OutgoingHttpHeaders,
} from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { GrpcClient, methodOf } from './support/grpcClient.js';
import { keyOf } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const AUTHORIZATION = `Bearer ${keyOf('root')}`;
const MIB = 1024 * 1024;
const REFLECTION = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const BIG = Buffer.from('big');
const sessions: ClientHttp2Session[] = [];
let server: TestServer;
let bystander: GrpcClient;

beforeAll(async () => {
  const limits = ['--max-value', '1mb', '--max-backpressure', '2mb', '--frame-timeout', '1h'];
  const environment = { ORLOP_AUTH_TOKEN: keyOf('root') };
  server = await startServer({ flags: ['--grpc-port', '0', ...limits], environment });
  bystander = new GrpcClient(`127.0.0.1:${server.grpcPort}`, AUTHORIZATION);
  await bystander.call('Cache/Set', { key: BIG, value: { data: Buffer.alloc(MIB) } });
});

afterEach(async () => {
  for (const session of sessions.splice(0)) session.destroy();
  expect((await bystander.call('Cache/Get', { key: BIG })).found).toBe(true);
  expect(server.output()).not.toMatch(/"level":(50|60|"error"|"fatal")|^[^{\n]/m);
});

afterAll(async () => {
  bystander?.close();
  await server?.stop();
});

function ignore(): void {
  // These clients expect to be cut off.
}

function open(): ClientHttp2Session {
  const session = connect(`http://127.0.0.1:${server.grpcPort}`, { maxSessionMemory: 1000 });
  sessions.push(session.on('error', ignore));
  return session;
}

function request(
  method: string,
  headers: OutgoingHttpHeaders = {},
  session = open(),
): ClientHttp2Stream {
  const path = method.startsWith('/') ? method : methodOf(method).path;
  const usual = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' };
  const all = { ...usual, ':path': path, authorization: AUTHORIZATION, ...headers };
  return session.request(all).on('error', ignore);
}

function frame(body: Buffer, length = body.length, isCompressed = false): Buffer {
  const header = Buffer.of(Number(isCompressed), 0, 0, 0, 0);
  header.writeUInt32BE(length, 1);
  return Buffer.concat([header, body]);
}

const message = (method: string, fields: object) =>
  frame(methodOf(method).requestSerialize(fields));

/** The status of a call that fails before any response, or undefined if it has a response. */
async function refusalOf(stream: ClientHttp2Stream): Promise<string | undefined> {
  const [headers] = await once(stream, 'response');
  return headers['orlop-status'] ?? headers['grpc-status'];
}

/** Reads the responses to the end, and returns their size and the gRPC code. */
async function drain(stream: ClientHttp2Stream): Promise<{ bytes: number; code: string }> {
  let bytes = 0;
  stream.on('data', (chunk: Buffer) => (bytes += chunk.length));
  const [[trailers]] = await Promise.all([once(stream, 'trailers'), once(stream, 'end')]);
  return { bytes, code: trailers['grpc-status'] };
}

/** Writes until `limitBytes` or until the node stops reading. A slow node only stops it early. */
async function writeUntilBlocked(stream: ClientHttp2Stream, chunk: Buffer, limitBytes: number) {
  let bytes = 0;
  while (bytes < limitBytes) {
    bytes += chunk.length;
    const written = new Promise((resolve) => stream.write(chunk, () => resolve(true)));
    if (!(await Promise.race([written, sleep(300, false)]))) break;
  }
  return bytes;
}

async function counterOf(key: Buffer): Promise<number> {
  return Number((await bystander.call('Cache/Get', { key })).value?.data ?? 0);
}

describe('malformed and oversized input', () => {
  test('bytes that are not HTTP/2 close the connection', async () => {
    const socket = connectTcp(server.grpcPort, '127.0.0.1').on('error', ignore).resume();
    socket.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n');
    await new Promise((resolve) => socket.once('close', resolve));
  });

  test('a malformed request fails alone', async () => {
    const session = open();
    const get = message('Cache/Get', { key: BIG });
    const cases: [method: string, body: Buffer, expected: string | undefined][] = [
      ['Cache/Get', frame(Buffer.of(0x0a, 0x7f, 1)), 'BAD_REQUEST'],
      ['Cache/Get', frame(Buffer.alloc(50_000, 0x7b)), 'BAD_REQUEST'],
      ['Cache/Get', frame(Buffer.of(0x0a, 1, 1, 0x10, 9)), 'BAD_REQUEST'],
      ['Cache/Set', frame(Buffer.of(0x0a, 1, 1, 0x12, 2, 0x10, 9)), 'BAD_REQUEST'],
      ['Cache/Pipeline', frame(Buffer.of(0xff)), 'BAD_REQUEST'],
      ['Cache/Pipeline', frame(Buffer.of()), 'BAD_REQUEST'],
      ['Cache/Get', frame(gzipSync(Buffer.alloc(MIB)), undefined, true), 'UNSUPPORTED'],
      ['Cache/Get', get.subarray(0, -1), '12'],
      ['Cache/Get', Buffer.concat([get, get]), '12'],
      ['/orlop.v1.Cache/Nothing', get, '12'],
      [REFLECTION, frame(Buffer.of(0xff)), '13'],
      ['Cache/Get', get, undefined],
    ];
    for (const [method, body, expected] of cases)
      expect([method, await refusalOf(request(method, {}, session).end(body))]).toEqual([
        method,
        expected,
      ]);
  });

  test('a message with very many fields is not decoded to its end', async () => {
    const entries = Buffer.alloc(MIB, Buffer.of(0x0a, 0));
    const stream = request('Cache/BatchSet').end(frame(entries));
    const [headers] = await once(stream, 'response');
    expect(decodeURI(headers['grpc-message'])).toBe('the message has too many fields');
  });

  test.each([
    ['Cache/Set', AUTHORIZATION, 2 * MIB, 'TOO_LARGE'],
    ['Cache/Pipeline', AUTHORIZATION, 2 ** 32 - 1, 'TOO_LARGE'],
    ['Health/Check', '', 5000, 'TOO_LARGE'],
    ['Cache/Set', '', MIB, 'UNAUTHENTICATED'],
    [REFLECTION, '', 10, 'UNAUTHENTICATED'],
  ])(
    '%s is refused before its message arrives (%#)',
    async (method, authorization, length, status) => {
      const stream = request(method, { authorization }).resume();
      stream.write(frame(Buffer.of(), length));
      expect(await refusalOf(stream)).toBe(status);
      await expect.poll(() => stream.closed).toBe(true);
    },
  );
});

describe('half-sent messages', () => {
  test('a connection buffers a limited amount of them, and of concurrent calls', async () => {
    const session = open();
    const [settings] = await once(session, 'remoteSettings');
    expect(settings.maxConcurrentStreams).toBe(128);
    const half = frame(Buffer.alloc(MIB - 1), MIB);
    const refusals: unknown[] = [];
    for (let n = 0; n < 40; n++) {
      const stream = request('Cache/Set', {}, session);
      stream.on('response', (headers) => refusals.push(headers['orlop-status'])).write(half);
    }
    // The limit is about 13 MiB.
    await expect.poll(() => refusals.length).toBeGreaterThanOrEqual(26);
    expect(new Set(refusals)).toEqual(new Set(['BUSY']));
  });
});

describe.concurrent('the frame timeout', () => {
  let impatient: TestServer;
  const own: { destroy(): void }[] = [];

  beforeAll(async () => {
    impatient = await startServer({ flags: ['--grpc-port', '0', '--frame-timeout', '1500ms'] });
  });

  afterAll(async () => {
    for (const connection of own) connection.destroy();
    await impatient?.stop('SIGKILL');
  });

  /** Not among `sessions`, which the first of these tests to finish would destroy. */
  function openOwn(): ClientHttp2Session {
    const session = connect(`http://127.0.0.1:${impatient.grpcPort}`).on('error', ignore);
    own.push(session);
    return session;
  }

  test('ends half-sent messages', async () => {
    const refusals = ['Cache/Set', 'Cache/Scan', 'Cache/Pipeline'].map(async (method) => {
      const stream = request(method, {}, openOwn());
      stream.write(frame(Buffer.of(1), 2));
      return refusalOf(stream);
    });
    expect(await Promise.all(refusals)).toEqual(['TIMEOUT', 'TIMEOUT', 'TIMEOUT']);
  });

  test('closes a connection after an HTTP/2 protocol error', async () => {
    const socket = connectTcp(impatient.grpcPort, '127.0.0.1').on('error', ignore).resume();
    own.push(socket);
    const settings = Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0);
    const dataOnStreamZero = Buffer.of(0, 0, 1, 0, 0, 0, 0, 0, 0, 1);
    socket.write(Buffer.concat([Buffer.from(PREFACE), settings, dataOnStreamZero]));
    await new Promise((resolve) => socket.once('close', resolve));
  });

  test('probes an idle connection', async () => {
    let count = 0;
    await new Promise<void>((resolve) => {
      openOwn().on('remoteSettings', () => ++count === 2 && resolve());
    });
  });
});

describe('clients that do not read', () => {
  test('reads are refused on a full connection, until calls are cancelled', async () => {
    const session = open();
    const get = () => request('Cache/Get', {}, session).end(message('Cache/Get', { key: BIG }));
    const streams = Array.from({ length: 100 }, get);
    const refusals = await Promise.all(streams.map(refusalOf));
    expect(refusals.filter((it) => it === 'BUSY').length).toBeGreaterThanOrEqual(85);
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
    await expect.poll(() => refusalOf(get())).toBeUndefined();
  });

  test('a pipeline stops running and reading, and continues when the client reads', async () => {
    const key = Buffer.from('progress');
    const [get, increment] = [{ get: { key: BIG } }, { increment: { key } }].map((fields) =>
      message('Cache/Pipeline', fields),
    ) as [Buffer, Buffer];
    const stream = request('Cache/Pipeline');
    stream.write(Buffer.concat([...Array(40).fill(get), increment]));
    const padded = message('Cache/Pipeline', { get: { key: Buffer.alloc(8000, 1) } });
    expect(await writeUntilBlocked(stream, padded, 8 * MIB)).toBeLessThan(3 * MIB);
    expect(await counterOf(key)).toBe(0);
    const { bytes, code } = await drain(stream.end());
    expect([Math.floor(bytes / MIB), code]).toEqual([40, '0']);
    expect(await counterOf(key)).toBe(1);
  });

  test('a pipeline keeps a whole window of small frames until it reads again', async () => {
    const key = Buffer.from('window');
    const stream = request('Cache/Pipeline');
    stream.write(Buffer.concat(Array(4).fill(message('Cache/Pipeline', { get: { key: BIG } }))));
    // Each message gets a frame of its own, as from grpc-go.
    const increment = message('Cache/Pipeline', { increment: { key } });
    for (let n = 0; n < 30_000; n++) await new Promise((done) => stream.write(increment, done));
    expect((await drain(stream.end())).code).toBe('0');
    expect(await counterOf(key)).toBe(30_000);
  });

  test('reflection stops reading', async () => {
    const listServices = frame(Buffer.of(0x3a, 0));
    const chunk = Buffer.concat(Array(1000).fill(listServices));
    expect(await writeUntilBlocked(request(REFLECTION), chunk, 4 * MIB)).toBeLessThan(2 * MIB);
  });
});

test('a client may upload 1 MiB in a round trip, not the 64 KiB of RFC 9113', async () => {
  const session = open();
  await drain(request('Cache/Get', {}, session).end(message('Cache/Get', { key: BIG })));
  expect(session.remoteSettings.initialWindowSize).toBe(MIB);
  expect(session.state.remoteWindowSize).toBeGreaterThan(4 * MIB);
});

describe('deadlines and cancellation', () => {
  test('more resets than the 1000 of nghttp2 1.61 fail no other call of grpc-js 1.14', async () => {
    const client = new GrpcClient(`127.0.0.1:${server.grpcPort}`, AUTHORIZATION);
    onTestFinished(() => client.close());
    const key = Buffer.from('resets');
    const roundTrip = (stream: ReturnType<GrpcClient['pipeline']>) => {
      stream.write({ get: { key } });
      return once(stream, 'data');
    };
    const pipeline = client.pipeline();
    await roundTrip(pipeline);
    for (let round = 0; round < 15; round++) {
      const streams = Array.from({ length: 100 }, () => client.pipeline().on('error', ignore));
      await Promise.all(streams.map(roundTrip));
      for (const stream of streams) stream.cancel();
      await client.call('Cache/Increment', { key });
    }
    await roundTrip(pipeline);
    pipeline.end();
    expect(await counterOf(key)).toBe(15);
  });

  test('a flood of resets gets a GOAWAY', async () => {
    const socket = connectTcp(server.grpcPort, '127.0.0.1').on('error', ignore);
    onTestFinished(() => void socket.destroy());
    let received = '';
    socket.on('data', (chunk) => (received += chunk.toString('hex')));
    const settings = Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0);
    // GET http://a/ on stream 1, which is refused.
    const headers = Buffer.of(0, 0, 6, 1, 5, 0, 0, 0, 1, 0x82, 0x86, 0x84, 1, 1, 0x61);
    const reset = Buffer.of(0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, constants.NGHTTP2_CANCEL);
    const flood = Buffer.alloc(100_000 * reset.length, reset);
    socket.write(Buffer.concat([Buffer.from(PREFACE), settings, headers, flood]));
    // The header of a frame with 8 bytes, the type 7, no flags and the stream 0.
    await expect.poll(() => received).toContain('000008070000000000');
  });

  test.each(['cancelled', 'expired'])(
    'a call that is %s drops what has not started',
    async (how) => {
      const key = Buffer.from(how);
      const stream = request('Cache/Pipeline', how === 'expired' ? { 'grpc-timeout': '300m' } : {});
      const gets = Array(40).fill(message('Cache/Pipeline', { get: { key: BIG } }));
      stream.write(Buffer.concat([...gets, message('Cache/Pipeline', { increment: { key } })]));
      const [headers] = await once(stream, 'response');
      if (how === 'cancelled') stream.close(constants.NGHTTP2_CANCEL);
      else {
        await sleep(400);
        expect(headers['grpc-status'] ?? (await drain(stream)).code).toBe('4');
      }
      await sleep(100);
      expect(await counterOf(key)).toBe(0);
    },
  );

  test('a deadline ends an incomplete call, and a distant one does not', async () => {
    const waiting = request('Cache/Get', { 'grpc-timeout': '50m' });
    expect((await once(waiting, 'response'))[0]['grpc-status']).toBe('4');
    const distant = request('Cache/Get', { 'grpc-timeout': '720H' });
    await sleep(100);
    expect((await drain(distant.end(message('Cache/Get', { key: BIG })))).code).toBe('0');
  });
});
