/**
 * The flow control and timeouts of the Thrift server, on real sockets and a real pipeline. The
 * server runs in this process with manual timers, so that its side of a socket can be inspected.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, afterEach, describe, expect, it } from 'vitest';
import { readRequests, totalsOf } from '../../src/pipeline/requestStats/requestStats.js';
import type { KeyPage } from '../../src/protocol/http/diagnostics.js';
import { Refusal } from '../../src/security/accessControl.js';
import { CLIENT, type Principal } from '../../src/security/principal.js';
import type { ClientConnection } from '../../src/server/ports/clientConnection.js';
import type { ProtocolHost } from '../../src/server/ports/protocolServer.js';
import { MAX_CALLS_IN_FLIGHT } from '../../src/server/thrift/thriftConnection.js';
import { createProtocolServer } from '../../src/server/thrift/thriftServer.js';
import { PipelineHarness } from '../support/pipelineHarness.js';
import { clientOn, frameOf, messageOf, thrift } from '../support/thriftClient.js';

const MIB = 1024 * 1024;
const TIMEOUT_MS = 30_000;
const key = Buffer.from('key');

const { pipeline, timers, shared, recorder } = new PipelineHarness();
const ticker = setInterval(() => timers.tick(), 1);
/** The scans that have started, each of which ends when the test says so. */
const scans: ((page: KeyPage) => void)[] = [];
const host: Partial<ProtocolHost> = {
  pipeline,
  timers,
  clock: timers,
  limits: {
    maxValueBytes: MIB,
    maxFrameBytes: 2 * MIB,
    maxConnections: 100,
    maxSockets: 100,
    maxPipelinedBytes: 64 * MIB,
    maxBackpressureBytes: 2 * MIB,
    frameTimeoutMs: TIMEOUT_MS,
  },
  isDraining: false,
  guard: (work) => work(),
  recorder,
  handleAdmin: (() => new Promise((resolve) => scans.push(resolve))) as ProtocolHost['handleAdmin'],
};
const server = createProtocolServer(host as ProtocolHost, { lanes: 0, listen() {}, send() {} });
const listener = createServer().listen(0, '127.0.0.1');
await once(listener, 'listening');
const sockets: Socket[] = [];

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await expect.poll(() => pipeline.sessions.filter(Boolean)).toEqual([]);
  scans.length = 0;
});

afterAll(() => {
  clearInterval(ticker);
  listener.close();
});

/** Returns both ends of a new connection, and what `attach` made of the client's. */
async function open<T>(
  attach: (client: Socket) => T,
  login: ClientConnection['login'] = () => CLIENT,
) {
  const client = connect((listener.address() as AddressInfo).port, '127.0.0.1');
  const attached = attach(client.on('error', () => {}));
  const [socket] = (await once(listener, 'connection')) as [Socket];
  server.accept({
    socket: socket.on('error', () => {}),
    label: 'thrift',
    login,
    currentLogin: () => CLIENT,
  });
  sockets.push(client, socket);
  return { client, socket, attached };
}

const generated = (client: Socket) => clientOn(client, 'compact');
const silent = (client: Socket) => client.pause();

/** Collects the input, and resolves with it when the connection has closed. */
function collect(client: Socket): { readonly all: Promise<Buffer> } {
  const chunks: Buffer[] = [];
  client.on('data', (chunk) => chunks.push(chunk));
  return { all: new Promise((end) => client.on('close', () => end(Buffer.concat(chunks)))) };
}

function isDestroyedAfter(socket: Socket, spanMs: number): boolean {
  timers.advance(spanMs);
  return socket.destroyed;
}

describe('pipelined Thrift calls', () => {
  it('are answered in order although a later one finishes first', async () => {
    const { attached: cache } = await open(generated);
    const order: string[] = [];
    const reads = (): number => totalsOf(readRequests(shared)).reads;
    const readsBefore = reads();
    const scan = cache.scan({}).then(() => order.push('scan'));
    const get = cache.get(key).then(() => order.push('get'));
    await expect.poll(reads).toBe(readsBefore + 1);
    expect(server.isIdle).toBe(false);
    scans[0]?.({ keys: [{ key: '?', key_base64: '/w==' }], cursor: null, progress: 1 });
    await Promise.all([scan, get]);
    expect(order).toEqual(['scan', 'get']);
    await expect.poll(() => server.isIdle).toBe(true);
  });

  it('are limited in number, and a wait for the server is no timeout', async () => {
    const { attached: cache, socket } = await open(generated);
    const calls = Array.from({ length: MAX_CALLS_IN_FLIGHT + 1 }, () => cache.scan({}));
    await expect.poll(() => socket.isPaused()).toBe(true);
    timers.advance(3 * TIMEOUT_MS);
    expect(scans).toHaveLength(MAX_CALLS_IN_FLIGHT);
    scans[0]?.({ keys: [{ key: '?', key_base64: '/w==' }], cursor: null, progress: 1 });
    expect((await calls[0])?.keys).toEqual([Buffer.of(255)]);
    await expect.poll(() => scans.length).toBe(MAX_CALLS_IN_FLIGHT + 1);
  });

  it('run as the user who was logged in when they were sent', async () => {
    const guest: Principal = { kind: 'client', permissions: 0 };
    const login = (token: string) => (token === '' ? CLIENT : Promise.resolve(guest));
    const { attached: cache } = await open(generated, login);
    const calls = [cache.get(key), cache.login({ token: 'guest' }), cache.get(key)];
    expect(await Promise.allSettled(calls)).toMatchObject([
      { status: 'fulfilled' },
      { status: 'fulfilled' },
      { reason: { status: 'FORBIDDEN' } },
    ]);
  });

  it('do not fall back to the previous user after a refused login', async () => {
    const login = (token: string) => (token === '' ? CLIENT : new Refusal('authentication'));
    const { attached: cache } = await open(generated, login);
    await expect(cache.login({ token: 'x' })).rejects.toMatchObject({ status: 'UNAUTHENTICATED' });
    await expect(cache.get(key)).rejects.toMatchObject({ status: 'UNAUTHENTICATED' });
  });

  it('all complete when their replies far exceed the backpressure limit', async () => {
    const { attached: cache } = await open(generated);
    await cache.put({ key, value: { data: Buffer.alloc(MIB - 100, 7) } });
    const batches = await Promise.all(
      Array.from({ length: 12 }, () => cache.get_batch([key, key])),
    );
    expect(batches.flat().map(({ value }) => value?.data.length)).toEqual(
      Array(24).fill(MIB - 100),
    );
  });
});

describe('a Thrift client that misbehaves', () => {
  it('is paused if it never reads, then closed, while others are served', async () => {
    const { attached: other } = await open(generated);
    await other.put({ key, value: { data: Buffer.alloc(MIB - 100) } });
    const { client, socket } = await open(silent);
    const get = frameOf('binary', (cache) => cache.get(key));
    client.write(Buffer.concat(Array(1000).fill(get)));
    await expect.poll(() => socket.isPaused() && socket.writableLength > 0).toBe(true);
    for (let round = 0; round < 20; round++) await other.get(Buffer.from('missing'));
    const held = pipeline.sessions.map((session) => session?.memoryBytes ?? 0);
    expect(Math.max(...held)).toBeLessThan((MAX_CALLS_IN_FLIGHT / 2) * MIB);
    // The kernel may still be taking replies, which is progress.
    await expect.poll(() => isDestroyedAfter(socket, 1.25 * TIMEOUT_MS)).toBe(true);
    expect((await other.get(key)).found).toBe(true);
  });

  it('is closed if a frame trickles for longer than the timeout', async () => {
    const { client, socket } = await open(silent);
    const frame = frameOf('binary', (cache) => cache.get(key));
    for (let sent = 1; sent <= 5; sent++) {
      expect(socket.destroyed).toBe(false);
      client.write(frame.subarray(sent - 1, sent));
      await expect.poll(() => socket.bytesRead).toBe(sent);
      timers.advance(TIMEOUT_MS / 4);
    }
    expect(socket.destroyed).toBe(true);
  });

  it('is charged for the part of a frame that it has sent, and can be evicted', async () => {
    const { client, socket } = await open(silent);
    const value = { data: Buffer.alloc(MIB) };
    client.write(frameOf('binary', (cache) => cache.put({ key, value })).subarray(0, 100_000));
    await expect.poll(() => socket.bytesRead).toBe(100_000);
    const session = pipeline.sessions.find(Boolean);
    expect(session?.memoryBytes).toBeGreaterThanOrEqual(100_000);
    expect(session?.memoryBytes).toBeLessThanOrEqual(200_000);
    session?.evict();
    expect(socket.destroyed).toBe(true);
  });

  it('may stay idle between calls', async () => {
    const { attached: cache, socket } = await open(generated);
    await cache.get(Buffer.from('missing'));
    expect(isDestroyedAfter(socket, 10 * TIMEOUT_MS)).toBe(false);
  });

  it('gets TOO_LARGE for an oversized frame, and can go on', async () => {
    const { attached: cache } = await open(generated);
    const put = cache.put({ key, value: { data: Buffer.alloc(3 * MIB) } });
    await expect(put).rejects.toMatchObject({ status: 'TOO_LARGE' });
    expect((await cache.get(Buffer.from('missing'))).found).toBe(false);
  });

  it('is refused before its large frame has arrived if it has not logged in', async () => {
    const { client } = await open(silent, () => new Refusal('authentication'));
    const value = { data: Buffer.alloc(MIB / 2) };
    client.write(frameOf('binary', (cache) => cache.put({ key, value })).subarray(0, 100_000));
    const [reply] = await once(client.resume(), 'data');
    expect(String(reply)).toContain('UNAUTHENTICATED');
    expect(pipeline.sessions.find(Boolean)?.memoryBytes).toBeLessThan(1000);
  });

  it('gets a protocol error for a malformed call, and no later call runs', async () => {
    const { client, attached } = await open(collect);
    const malformed = messageOf('binary', 'get', (output) => {
      output.writeFieldBegin('', thrift.Thrift.Type.STRING, 1);
      output.writeI32(2 ** 31 - 1);
    });
    client.write(Buffer.concat([malformed, frameOf('binary', (cache) => cache.scan({}))]));
    const reply = (await attached.all).subarray(4);
    const input = new thrift.TBinaryProtocol(new thrift.TFramedTransport(reply));
    expect(input.readMessageBegin().mtype).toBe(thrift.Thrift.MessageType.EXCEPTION);
    const error = new thrift.Thrift.TApplicationException();
    error.read(input);
    expect(error).toMatchObject({ type: 7, message: 'malformed message: it ends too early' });
    expect(scans).toEqual([]);
  });

  it.each([
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\nHost: orlop\r\n\r\n')],
    ['Thrift without frames', frameOf('binary', (cache) => cache.get(key)).subarray(4)],
  ])('is closed if it speaks %s', async (_, bytes) => {
    const { client, attached } = await open(collect);
    client.write(bytes);
    expect(await attached.all).toHaveLength(0);
  });

  it('is destroyed if it keeps its side of a closed connection open', async () => {
    const { client, socket } = await open(silent);
    client.allowHalfOpen = true;
    client.write('GET / HTTP/1.1\r\n');
    await expect.poll(() => socket.writableFinished).toBe(true);
    expect(isDestroyedAfter(socket, 1.25 * TIMEOUT_MS)).toBe(true);
  });
});

describe('a Thrift server that closes', () => {
  it('first replies to the calls in flight', async () => {
    const { attached: cache, client } = await open(generated);
    const scan = cache.scan({});
    await expect.poll(() => scans.length).toBe(1);
    const closed = once(client, 'close');
    server.close();
    scans[0]?.({ keys: [], cursor: 'next', progress: 1 });
    expect((await scan).cursor).toBe('next');
    await closed;
  });
});
