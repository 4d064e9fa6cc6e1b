/** Graceful shutdown of a node, and recovery from thread failures. */

import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { describe, expect, it, test } from 'vitest';
import { listenInTest } from '../support/listen.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { CanaryClient } from './support/canaryClient.js';
import { CONFIGURATIONS, LISTENER_NAMES, LISTENERS } from './support/listeners.js';
import { type CloseInfo, get, RawSocket, set } from './support/rawSocket.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const MIB = 1024 * 1024;
/** Longer than a test may take, so an exit proves that the node has not waited for it. */
const LONG_DRAIN = ['--drain-timeout', '1h'];
const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Tries to connect to a port. Resolves to `connect` or the error code. */
function tryConnect(port: number): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => resolve('connect'));
    socket.on('error', ({ code = '' }: NodeJS.ErrnoException) => resolve(code));
    socket.on('connect', () => socket.destroy());
  });
}

const SIGNALS = bySet<NodeJS.Signals[]>({ ci: ['SIGTERM'], nightly: ['SIGTERM', 'SIGINT'] });

describe.each(nightlyAfterFirst(CONFIGURATIONS))('shutdown ($name)', ({ flags }) => {
  it.each(SIGNALS)('sends clients a close reason on %s and exits with 0', async (signal) => {
    const server = await startServer({ flags: [...flags, ...LONG_DRAIN] });
    const sockets = await Promise.all(
      Array.from({ length: 20 }, () => RawSocket.connect(server.url)),
    );
    for (const socket of sockets) socket.send(set(1, 'last', 'words'), get(2, 'last'));

    const exit = server.stop(signal);
    for (const socket of sockets) {
      expect(await socket.closed).toEqual({ code: 4503, reason: 'the node is shutting down' });
    }
    expect(await exit).toEqual({ code: 0, signal: null });
  });

  it('responds to all requests already received', async () => {
    const server = await startServer({ flags: [...flags, '--max-value', '1mb', ...LONG_DRAIN] });
    const socket = await RawSocket.connect(server.url);
    await socket.request(set(0, 'big', Buffer.alloc(MIB, 1)));
    for (let id = 1; id <= 100; id++) socket.send(get(id, 'big'));
    await socket.take(1);
    const exit = server.stop();
    expect((await socket.closed).code).toBe(4503);
    expect(socket.responses.map(({ id }) => id)).toEqual(
      Array.from({ length: 99 }, (_, n) => n + 2),
    );
    expect((await exit).code).toBe(0);
  });
});

describe.each(nightlyAfterFirst(LISTENERS))('draining ($name)', ({ flags }) => {
  it('finishes sending HTTP responses', async () => {
    const limits = ['--max-value', '16mb', '--memory', '256mb', ...LONG_DRAIN];
    const server = await startServer({ flags: [...flags, ...limits] });
    const body = Buffer.alloc(16 * MIB, 'all of it ');
    const put = await fetch(`${server.httpUrl}/v1/keys/big`, { method: 'PUT', body });
    expect(put.status).toBe(204);
    const reader = connect(server.port, '127.0.0.1');
    reader.write('GET /v1/keys/big HTTP/1.1\r\nhost: localhost\r\n\r\n');
    const [first] = (await once(reader, 'data')) as [Buffer];
    reader.pause();
    const exit = server.stop();
    await pause(500);
    const chunks = [first];
    const closed = once(reader, 'close');
    reader.on('data', (chunk: Buffer) => chunks.push(chunk));
    reader.resume();
    await closed;
    const reply = Buffer.concat(chunks);
    expect(reply.subarray(reply.indexOf('\r\n\r\n') + 4).equals(body)).toBe(true);
    expect((await exit).code).toBe(0);
  });

  it('does not wait for a client that does not read', async () => {
    const limits = ['--max-value', '1mb', '--drain-timeout', '1s'];
    const server = await startServer({ flags: [...flags, ...limits] });
    const stalled = await RawSocket.connectStalled(server.url);
    await pause(200);
    // The node would kill itself six seconds after the drain timeout.
    expect(await server.stop()).toEqual({ code: 0, signal: null });
    stalled.socket.terminate();
  });

  it('does not wait for a partial request', async () => {
    const server = await startServer({ flags: [...flags, ...LONG_DRAIN] });
    const half = connect(server.port, '127.0.0.1');
    half.on('error', () => {});
    half.write('PUT /v1/keys/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\nabc');
    const socket = await RawSocket.connect(server.url);
    socket.stream.write(Buffer.from([0x82, 0xfe, 0x10, 0, 0, 0, 0, 0, 1]));
    await pause(100);

    expect(await server.stop()).toEqual({ code: 0, signal: null });

    half.destroy();
  });

  it('refuses new connections while draining', async () => {
    const server = await startServer({ flags: [...flags, '--max-value', '1mb', ...LONG_DRAIN] });
    const stalled = await RawSocket.connectStalled(server.url);
    await pause(200);
    const exit = server.stop();
    await expect.poll(server.output).toContain('draining in-flight requests');
    // The message is printed just before the port is closed.
    await expect.poll(() => tryConnect(server.port)).toBe('ECONNREFUSED');
    expect(server.process.exitCode).toBeNull();
    stalled.socket.terminate();
    expect((await exit).code).toBe(0);
  });
});

describe.each(
  nightlyAfterFirst([...LISTENER_NAMES.map((listener) => [listener, '1']), ['auto', '3']]),
)('a failed I/O thread (%s listener, %s arenas)', (listener, arenas) => {
  const waitForLog = async (server: TestServer, message: string, count: number): Promise<void> => {
    const occurrences = (): number => server.output().split(message).length - 1;
    await expect.poll(occurrences).toBe(count);
  };
  const FAILED = 'I/O thread failed; restarting it';
  const READY = 'I/O thread ready';
  const environment = { ORLOP_FAULT_INJECTION: '1' };

  it('is replaced without affecting the other threads', async () => {
    const threads = ['--listener', listener, '--threads', '2', '--log-level', 'debug'];
    const flags = [...threads, '--arenas', arenas, '--memory', '192mb'];
    const server = await startServer({ flags, environment });
    const writer = await RawSocket.connect(server.url);
    for (let id = 0; id < 1000; id++) writer.send(set(id, `kept:${id}`, `${id}`));
    await writer.take(1000);
    for (let round = 1; round <= bySet({ ci: 3, nightly: 10 }); round++) {
      const sockets = await Promise.all(
        Array.from({ length: 8 }, () => RawSocket.connect(server.url)),
      );
      const ends: CloseInfo[] = [];
      for (const socket of sockets) void socket.closed.then((end) => ends.push(end));
      for (const socket of sockets)
        for (let id = 0; id < 50; id++) socket.send(get(id, `kept:${id}`));
      process.kill(server.pid, 'SIGUSR2');
      await waitForLog(server, FAILED, round);
      await waitForLog(server, READY, 2 + round);
      const end = { code: 1011, reason: 'some requests got no response; reconnect' };
      // The log line may arrive before the close events.
      await expect.poll(() => ends).toEqual([end, end, end, end]);
      const survivors = sockets.filter(({ socket }) => socket.readyState === 1);
      for (const socket of survivors) {
        expect((await socket.take(50)).every(({ status }) => status === 0)).toBe(true);
        await socket.close().catch(() => {});
      }
    }
    const reader = await Promise.all([
      RawSocket.connect(server.url),
      RawSocket.connect(server.url),
    ]);
    for (const socket of reader) {
      for (let id = 0; id < 1000; id++) socket.send(get(id, `kept:${id}`));
      const responses = await socket.take(1000);
      expect(responses.every(({ id, body }) => Buffer.from(body).toString() === `${id}`)).toBe(
        true,
      );
      await socket.close();
    }
    writer.socket.terminate();
    await writer.closed;
    const metrics = async () => (await fetch(`${server.httpUrl}/metrics`)).text();
    await expect.poll(metrics).toMatch(/^orlop_connections 0$/m);
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  it('is replaced even if it is the only one @nightly', async () => {
    const flags = ['--listener', listener, '--threads', '1', '--arenas', arenas];
    const server = await startServer({ flags: [...flags, '--log-level', 'debug'], environment });
    process.kill(server.pid, 'SIGUSR2');
    await waitForLog(server, FAILED, 1);
    await waitForLog(server, READY, 2);
    const canary = await CanaryClient.start(server.url);
    await pause(200);
    await canary.stop();
    expect((await fetch(`${server.httpUrl}/readyz`)).status).toBe(200);
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });
});

describe('a failed main thread', () => {
  it.each(nightlyAfterFirst(LISTENER_NAMES))(
    'closes connections and exits with an error code (%s)',
    async (name) => {
      const flags = ['--listener', name, '--threads', '0'];
      const environment = { ORLOP_FAULT_INJECTION: '1' };
      const server = await startServer({ flags, environment });
      const socket = await RawSocket.connect(server.url);
      process.kill(server.pid, 'SIGUSR2');
      expect((await socket.closed).code).toBe(1011);
      const { code, signal } = await server.exited;
      expect(signal).toBeNull();
      expect(code).toBeGreaterThan(0);
      expect(server.output()).toMatch(/"msg":"node failed"/);
    },
  );
});

test('a node keeps running when its stdout and stderr are closed', async () => {
  const environment = { ORLOP_FAULT_INJECTION: '1' };
  const server = await startServer({ flags: ['--threads', '1'], environment });
  server.process.stdout?.destroy();
  server.process.stderr?.destroy();
  await pause(50);
  const socket = await RawSocket.connect(server.url);
  process.kill(server.pid, 'SIGUSR2');
  await socket.closed;
  await expect.poll(async () => (await fetch(`${server.httpUrl}/readyz`)).status).toBe(200);
  const canary = await CanaryClient.start(server.url);
  await pause(100);
  await canary.stop();
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});

describe('a cluster node', () => {
  it('shuts down in time when a client and a peer are unresponsive', async () => {
    const cluster = await TestCluster.start(['--memory', '64mb', '--max-value', '1mb'], 2);
    const server = cluster.at(0);
    const stalled = await RawSocket.connectStalled(server.url);
    await cluster.at(1).freeze();
    expect(await cluster.put(0, 'untold', '1')).toBe(204);
    // The node would kill itself six seconds after the drain timeout.
    expect(await server.stop()).toEqual({ code: 0, signal: null });
    stalled.socket.terminate();
  });
});

describe('a port in use', () => {
  it.each(nightlyAfterFirst(LISTENERS))('is named in the error ($name)', async ({ flags }) => {
    const port = await listenInTest(createServer());
    const starting = startServer({ flags: [...flags, '--port', String(port)] });
    await expect(starting).rejects.toThrow(`cannot listen on 127.0.0.1:${port}`);
  });
});
