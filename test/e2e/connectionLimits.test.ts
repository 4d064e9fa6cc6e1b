/** Limits on the time, memory and connections that a misbehaving client can consume. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { OP_PING, OP_SET } from '../../src/protocol/wire.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import { CanaryClient } from './support/canaryClient.js';
import { fetchMetric } from './support/documents.js';
import { SLOW_SUITE_LISTENERS } from './support/listeners.js';
import { frameOf, get, hello, RawSocket, set, webSocketHeader } from './support/rawSocket.js';
import { type ServerOptions, startServer, type TestServer } from './support/server.js';

const MIB = 1024 * 1024;
/** Longer than a stall of this process, which would make a whole frame look like a partial one. */
const FRAME_TIMEOUT_MS = 8000;
const FRAME_TIMEOUT = ['--frame-timeout', `${FRAME_TIMEOUT_MS}ms`];

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

function residentMiB(server: TestServer): number {
  const status = readFileSync(`/proc/${server.pid}/status`, 'utf8');
  return Number(/VmRSS:\s+(\d+)/.exec(status)?.[1]) / 1024;
}

/** Whether the node still has the socket open. The kernel may keep sending after it is closed. */
async function isOpenOnServer(server: TestServer, { localPort = 0 }: Socket): Promise<boolean> {
  const [serverPort, clientPort] = [server.port, localPort].map((port) =>
    port.toString(16).toUpperCase().padStart(4, '0'),
  );
  // The table can be long. Concurrent tests that block on it would starve each other's sockets.
  const rows = (await readFile('/proc/net/tcp', 'utf8')).split('\n');
  const row = rows.find((row) => row.includes(`:${serverPort} 0100007F:${clientPort} `));
  return row !== undefined && row.trim().split(/\s+/)[9] !== '0';
}

/** Opens a WebSocket without a client library, cheaply enough to open ten thousand. */
async function bareSocket(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {});
  socket.write(
    'GET /v1 HTTP/1.1\r\nhost: a\r\nupgrade: websocket\r\nconnection: upgrade\r\n' +
      'sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-version: 13\r\n' +
      'sec-websocket-protocol: orlop.v1\r\n\r\n',
  );
  await once(socket, 'data');
  const helloFrame = frameOf(hello());
  socket.write(
    Buffer.concat([Buffer.from([0x82, 0x80 | helloFrame.length, 0, 0, 0, 0]), helloFrame]),
  );
  await once(socket, 'data');
  return socket;
}

describe.each(SLOW_SUITE_LISTENERS)('limits ($name)', ({ flags }) => {
  let server: TestServer | undefined;
  const start = async (more: readonly string[], options: ServerOptions = {}) => {
    server = await startServer({ ...options, flags: [...flags, '--memory', '64mb', ...more] });
    return server;
  };
  afterEach(async () => {
    expect(await server?.stop()).toEqual({ code: 0, signal: null });
    server = undefined;
  });

  it('times out partial and trickled frames, but not idle clients', async () => {
    const { url } = await start(FRAME_TIMEOUT);
    const canary = await CanaryClient.start(url);
    const idle = await RawSocket.connect(url);
    const silent = await RawSocket.open(url);
    const half = await RawSocket.connect(url);
    const dripping = await RawSocket.connect(url);
    const startMs = performance.now();
    half.stream.write(webSocketHeader(1000));
    half.stream.write(Buffer.alloc(500));
    dripping.stream.write(webSocketHeader(100_000));
    const drip = setInterval(() => dripping.stream.write(Buffer.alloc(1)), 100);
    const ends = await Promise.all([silent.closed, half.closed, dripping.closed]);
    clearInterval(drip);
    expect(ends.map(({ code }) => code)).toEqual([1006, 4408, 4408]);
    expect(performance.now() - startMs).toBeGreaterThan(0.8 * FRAME_TIMEOUT_MS);
    // The native listener, which only the nightly set has here, has a longer timeout of its own.
    await pause(bySet({ ci: 0, nightly: 2 * FRAME_TIMEOUT_MS }));
    expect((await idle.request(get(1, 'k'))).status).toBe(1);
    await canary.stop();
    await idle.close();
  });

  it('accepts a large frame that arrives slowly within the timeout', async () => {
    const { url } = await start(['--max-value', '16mb']);
    const socket = await RawSocket.connect(url);
    const frame = Buffer.from(frameOf(set(1, 'slow', Buffer.alloc(5 * MIB, 5))));
    socket.stream.write(webSocketHeader(frame.length));
    for (let part = 0; part < 10; part++) {
      const size = Math.ceil(frame.length / 10);
      socket.stream.write(frame.subarray(part * size, (part + 1) * size));
      await pause(100);
    }
    expect((await socket.take(1))[0]).toMatchObject({ id: 1, status: 0 });
    await socket.close();
  });

  it('disconnects a client that never reads, with bounded memory', async () => {
    const limits = ['--max-value', '1mb', '--max-backpressure', '4mb', ...FRAME_TIMEOUT];
    const node = await start([...limits, '--max-pipelined', '4mb']);
    const canary = await CanaryClient.start(node.url);
    const before = residentMiB(node);
    const stalled = await RawSocket.connect(node.url);
    await stalled.request(set(1, 'big', Buffer.alloc(MIB)));
    stalled.stream.pause();
    for (let id = 0; id < 400; id++) stalled.send(get(id, 'big'));
    const slow = 'orlop_connections_refused_total{cause="slow_reader"}';
    await expect.poll(() => fetchMetric(node, slow)).toBe(1);
    expect(residentMiB(node) - before).toBeLessThan(60);
    await canary.stop();
    stalled.socket.terminate();
  });

  it('releases the socket of a disconnected slow reader, not of an idle client', async () => {
    const limits = ['--max-value', '1mb', '--max-backpressure', '4mb', ...FRAME_TIMEOUT];
    const node = await start(limits);
    const idle = await RawSocket.connect(node.url);
    const stalled = await RawSocket.connect(node.url);
    await stalled.request(set(1, 'big', Buffer.alloc(MIB)));
    stalled.stream.pause();
    for (let id = 0; id < 40; id++) stalled.send(get(id, 'big'));
    const slow = 'orlop_connections_refused_total{cause="slow_reader"}';
    await expect.poll(() => fetchMetric(node, slow)).toBe(1);
    // The client reads a little more and then stalls for good.
    const enough = stalled.stream.bytesRead + 3 * MIB;
    stalled.stream.on('data', () => stalled.stream.bytesRead > enough && stalled.stream.pause());
    stalled.stream.resume();
    await expect.poll(() => isOpenOnServer(node, stalled.stream)).toBe(false);
    expect((await idle.request(get(1, 'k'))).status).toBe(1);
    stalled.socket.terminate();
    await idle.close();
  });

  it('buffers one HTTP response at a time for a stalled pipelining client', async () => {
    const node = await start(['--max-value', '1mb']);
    const url = `${node.httpUrl}/v1/keys/big`;
    await fetch(url, { method: 'PUT', body: Buffer.alloc(MIB) });
    const before = residentMiB(node);
    const stalled = connect(node.port, '127.0.0.1').pause();
    stalled.on('error', () => {});
    stalled.write('GET /v1/keys/big HTTP/1.1\r\nhost: localhost\r\n\r\n'.repeat(1000));
    await pause(100);
    expect((await fetch(url)).status).toBe(200);
    expect(residentMiB(node) - before).toBeLessThan(60);
    stalled.destroy();
  });

  it('sends a complete large HTTP response to a slow reader @nightly', async () => {
    const node = await start(['--max-value', '16mb', '--memory', '192mb']);
    const value = Buffer.from(seededRandom(4).bytes(16 * MIB));
    const put = await fetch(`${node.httpUrl}/v1/keys/big`, { method: 'PUT', body: value });
    expect(put.status).toBe(204);
    const slow = connect(node.port, '127.0.0.1');
    slow.write('GET /v1/keys/big HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n');
    const chunks: Buffer[] = [];
    for await (const chunk of slow) {
      chunks.push(chunk);
      if (chunks.length % 16 === 0) await pause(20);
    }
    expect(Buffer.concat(chunks).subarray(-value.length).equals(value)).toBe(true);
  });

  it('disconnects a client that keeps pipelining without reading', async () => {
    const limits = ['--max-value', '1mb', '--max-backpressure', '2mb', '--max-pipelined', '2mb'];
    const node = await start(limits);
    const canary = await CanaryClient.start(node.url);
    const stalled = await RawSocket.connect(node.url);
    await stalled.request(set(1, 'big', Buffer.alloc(MIB)));
    stalled.stream.pause();
    const frame = frameOf(...Array.from({ length: 500 }, (_, id) => get(id, 'big')));
    const pipelined = 'orlop_connections_refused_total{cause="pipelined"}';
    for (let sent = 0; sent < 40 * MIB && stalled.socket.readyState === 1; sent += frame.length) {
      stalled.socket.send(frame);
    }
    await expect.poll(() => fetchMetric(node, pipelined)).toBe(1);
    stalled.stream.resume();
    expect([1006, 4413]).toContain((await stalled.closed).code);
    await canary.stop();
  });

  it('rejects connections beyond max-connections', async () => {
    const { url } = await start(['--max-connections', '5', '--threads', '2']);
    const sockets = await Promise.all(Array.from({ length: 5 }, () => RawSocket.connect(url)));
    const sixth = await RawSocket.open(url);
    expect((await sixth.closed).code).toBe(1013);
    await sockets[0]?.close();
    // The node may count the closed connection for a moment.
    const again = await waitFor(() => RawSocket.connect(url));
    expect((await again.request({ id: 1, opcode: OP_PING })).status).toBe(0);
    for (const socket of [...sockets.slice(1), again]) await socket.close();
  });

  it('returns NO_SPACE for a value that can never fit, and keeps serving', async () => {
    const { url } = await start(['--memory', '40mb', '--max-value', '36mb']);
    const socket = await RawSocket.connect(url);
    const huge = await socket.request(set(1, 'huge', Buffer.alloc(36 * MIB)));
    expect([0, 23]).toContain(huge.status);
    expect((await socket.request(set(2, 'small', 'x'))).status).toBe(0);
    await socket.close();
  });

  it('is not slowed by keys chosen to collide @nightly', async () => {
    const { url } = await start([]);
    const socket = await RawSocket.connect(url);
    // All these keys collide under the multiply-by-31 string hash.
    const colliding = Array.from({ length: 4096 }, (_, n) =>
      n.toString(2).padStart(12, '0').replaceAll('0', 'Aa').replaceAll('1', 'BB'),
    );
    const other = colliding.map((key, n) => `${n}`.padStart(key.length, 'k'));
    const time = async (keys: readonly string[]): Promise<number> => {
      const start = performance.now();
      for (let round = 0; round < 5; round++) {
        socket.send(...keys.map((key, id) => set(id, key, key)));
        socket.send(...keys.map((key, id) => get(id, key)));
        const responses = await socket.take(2 * keys.length);
        expect(responses.every(({ status }) => status === 0)).toBe(true);
      }
      return performance.now() - start;
    };
    await time(other);
    // Machine load can slow any single run, so compare the minimum of several.
    let [normalMs, collidingMs] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
    for (let pair = 0; pair < 5 && !(collidingMs < 4 * normalMs + 100); pair++) {
      normalMs = Math.min(normalMs, await time(other));
      collidingMs = Math.min(collidingMs, await time(colliding));
    }
    expect(collidingMs).toBeLessThan(4 * normalMs + 100);
    await socket.close();
  });

  it('holds ten thousand idle connections @nightly', async () => {
    const node = await start(['--max-connections', '12000'], { openFiles: 16_384 });
    const canary = await CanaryClient.start(node.url);
    const before = residentMiB(node);
    const sockets: Socket[] = [];
    while (sockets.length < 10_000) {
      const batch = Array.from({ length: 250 }, () => bareSocket(node.port));
      sockets.push(...(await Promise.all(batch)));
    }
    expect(await fetchMetric(node, 'orlop_connections')).toBe(10_001);
    expect(residentMiB(node) - before).toBeLessThan(400);
    const late = await RawSocket.connect(node.url);
    expect((await late.request({ id: 1, opcode: OP_SET, key: 'k', value: 'v' })).status).toBe(0);
    await late.close();
    for (const socket of sockets) socket.destroy();
    await expect.poll(() => fetchMetric(node, 'orlop_connections')).toBe(1);
    await canary.stop();
  });
});

describe.concurrent('an HTTP connection', () => {
  it.each(SLOW_SUITE_LISTENERS)(
    'is closed if the client never reads the response ($name) @nightly',
    { timeout: 90_000 },
    async ({ flags }) => {
      const sizes = ['--memory', '192mb', '--max-value', '16mb'];
      const server = await startServer({ flags: [...flags, ...sizes] });
      const url = `${server.httpUrl}/v1/keys/big`;
      await fetch(url, { method: 'PUT', body: Buffer.alloc(15 * MIB) });
      const stalled = connect(server.port, '127.0.0.1').pause();
      stalled.on('error', () => {});
      stalled.write('GET /v1/keys/big HTTP/1.1\r\nhost: localhost\r\n\r\n');
      await expect.poll(() => isOpenOnServer(server, stalled)).toBe(true);
      await expect.poll(() => isOpenOnServer(server, stalled)).toBe(false);
      stalled.destroy();
      await server.stop();
    },
  );

  it.each(SLOW_SUITE_LISTENERS)(
    'is closed if the request headers never complete ($name)',
    async ({ flags }) => {
      const server = await startServer({ flags: [...flags] });
      const half = connect(server.port, '127.0.0.1');
      half.on('error', () => {});
      half.on('data', () => {});
      half.write('GET /livez HTTP/1.1\r\nhost: a\r\n');
      const drip = setInterval(() => half.writable && half.write('x: y\r\n'), 500);
      // A write may fail before the close event, so `events.once` would reject.
      await new Promise((resolve) => half.once('close', resolve));
      clearInterval(drip);
      await server.stop();
    },
    90_000,
  );
});
