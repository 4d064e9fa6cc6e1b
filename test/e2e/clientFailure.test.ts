import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { createServer, type Socket } from 'node:net';
import { afterEach, beforeAll, describe, expect, test } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import {
  type Client,
  type ClientEvent,
  type ClientOptions,
  OrlopError,
} from '../../src/client/index.js';
import { listenInTest } from '../support/listen.js';
import { tempDir } from '../support/tempDir.js';
import { waitFor } from '../support/waitFor.js';
import { NO_IO_THREADS } from './support/cluster.js';
import { SLOW_SUITE_LISTENERS } from './support/listeners.js';
import { connect } from './support/patientClient.js';
import { freePort } from './support/ports.js';
import { startServer, type TestServer } from './support/server.js';

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const clients: Client[] = [];

function open(url: string, options?: ClientOptions): Client {
  const client = connect(url, options);
  clients.push(client);
  return client;
}

afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close({ drainMs: 100 })));
});

function errorOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => undefined,
    (reason: unknown) => reason,
  );
}

/** Longer than a test may take, so a call that ends has not waited for its timeout. */
const ENDLESS_MS = 3_600_000;

describe('without a reachable node', () => {
  test('calls fail at their deadline and report the cause', async () => {
    const events: ClientEvent[] = [];
    const client = open(`ws://127.0.0.1:${await freePort()}`, {
      timeoutMs: 500,
      onEvent: (event) => events.push(event),
    });
    // The client knows the cause only once an attempt has failed.
    await expect.poll(() => events).not.toEqual([]);
    let isWaiting = true;
    void errorOf(client.setMany([['k', 1]], { timeoutMs: ENDLESS_MS })).then(
      () => (isWaiting = false),
    );
    const startMs = performance.now();
    const error = await errorOf(client.get('k'));
    // The client's clock counts whole milliseconds.
    expect(performance.now() - startMs).toBeGreaterThan(490);
    expect(error).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
    expect((error as Error).message).toContain('ECONNREFUSED');
    expect(isWaiting).toBe(true);
  });

  test('getOrSet runs the loader without waiting for the timeout', async () => {
    const client = open(`ws://127.0.0.1:${await freePort()}`, { timeoutMs: ENDLESS_MS });
    for (const made of ['first', 'second']) {
      expect(await client.getOrSet('k', () => made, { ttl: '1s' })).toBe(made);
    }
    const wrong = client.getOrSet('k', () => 'made', { ex: 5 } as object);
    await expect(wrong).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  test('calls time out against a silent or non-Orlop server', async () => {
    const openSockets = new Set<Socket>();
    const silent = createServer((socket) => openSockets.add(socket.on('error', () => undefined)));
    const garbage = createServer((socket) => {
      socket.on('error', () => undefined).end('HTTP/1.1 200 fine\r\n\r\nhello');
    });
    const web = createHttpServer((_, reply) => reply.writeHead(404).end());
    for (const server of [silent, garbage, web]) {
      const events: ClientEvent[] = [];
      const client = open(`ws://127.0.0.1:${await listenInTest(server)}`, {
        timeoutMs: 300,
        connectTimeoutMs: 100,
        onEvent: (event) => events.push(event),
      });
      expect(await errorOf(client.get('k'))).toMatchObject({ code: 'TIMEOUT', outcome: 'none' });
      await expect.poll(() => events).not.toEqual([]);
      expect(new Set(events.map((event) => event.type))).toEqual(new Set(['disconnected']));
      await client.close();
      server.close();
    }
    for (const socket of openSockets) socket.destroy();
  });

  test('a program exits cleanly without closing the client', async () => {
    const client = packageFile('dist', 'src', 'client', 'index.js');
    const program = `
      const { connect } = await import(${JSON.stringify(client)});
      const cache = connect('ws://127.0.0.1:${await freePort()}', { timeoutMs: 200 });
      cache.get('never looked at').catch(() => undefined);
      try { await cache.get('k'); } catch (error) { console.log(error.code, error.outcome); }
    `;
    const flags = ['--unhandled-rejections=strict', '--input-type=module', '-e', program];
    const child = spawn(process.execPath, flags, { stdio: ['ignore', 'pipe', 'pipe'] });
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk));
    child.stderr.on('data', (chunk: Buffer) => (output += chunk));
    const [code] = await once(child, 'exit');
    expect([output.trim(), code]).toEqual(['TIMEOUT none', 0]);
  });
});

describe.each(SLOW_SUITE_LISTENERS)('when a node fails ($name)', ({ flags }) => {
  test('SIGKILL: calls fail immediately and succeed after a restart', async () => {
    const onPort = [...flags, '--port', String(await freePort())];
    const server = await startServer({ flags: onPort });
    const client = open(server.url, { timeoutMs: ENDLESS_MS, stallMs: ENDLESS_MS });
    await client.set('k', 'v');
    await server.freeze();
    const sent = errorOf(client.set('k', 'w'));
    await sleep(100);
    await server.stop('SIGKILL');
    expect(await sent).toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    const queued = client.get('k');
    const again = await startServer({ flags: onPort });
    expect(await queued).toBeUndefined();
    expect(await client.set('k', 'again')).toBe(true);
    await again.stop();
  });

  test('SIGSTOP: calls time out and succeed after SIGCONT @nightly', async () => {
    const server = await startServer({ flags });
    const client = open(server.url, { timeoutMs: 200 });
    // The first call also waits for the connection.
    await client.set('k', 'v', { timeoutMs: 20_000 });
    await server.freeze();
    const failed = await Promise.all(
      Array.from({ length: 100 }, (_, i) => errorOf(client.set(`k${i}`, 'w'))),
    );
    for (const error of failed)
      expect(error).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
    server.process.kill('SIGCONT');
    await waitFor(() => client.get('k'));
    expect(await client.get('k', { timeoutMs: 20_000 })).toBe('v');
    await server.stop();
  });

  test('SIGSTOP: a pop whose connection was dropped meanwhile takes no element', async () => {
    const server = await startServer({ flags });
    const client = open(server.url, { timeoutMs: 200, stallMs: 4000 });
    const patient = { timeoutMs: 20_000 };
    await client.lists.push('jobs', 'job', patient);
    await server.freeze();
    const pop = client.lists.shift('jobs', { wait: Infinity });
    await expect(pop).rejects.toMatchObject({ code: 'DISCONNECTED', outcome: 'unknown' });
    await new Promise((resolve) => setTimeout(resolve, 1000));
    server.process.kill('SIGCONT');
    await waitFor(() => client.ping());
    expect(await client.lists.range('jobs', 0, -1, patient)).toEqual(['job']);
    await server.stop();
  });

  test('SIGTERM: every call succeeds or fails with an OrlopError', async () => {
    const server = await startServer({ flags: [...flags, '--drain-timeout', '1m'] });
    const events: ClientEvent[] = [];
    const onEvent = (event: ClientEvent): void => void events.push(event);
    const client = open(server.url, { timeoutMs: 2000, stallMs: ENDLESS_MS, onEvent });
    await client.ping({ timeoutMs: 20_000 });
    const codes = new Map<string, number>();
    const count = (code: string): void => void codes.set(code, (codes.get(code) ?? 0) + 1);
    let calling = true;
    const callers = Array.from({ length: 20 }, async (_, caller) => {
      for (let i = 0; calling; i++) {
        const error = await errorOf(client.set(`${caller}:${i}`, 'v'));
        if (error !== undefined) expect(error).toBeInstanceOf(OrlopError);
        count(error === undefined ? 'OK' : (error as OrlopError).code);
      }
    });
    await expect.poll(() => codes.get('OK') ?? 0).toBeGreaterThan(20);
    expect(await server.stop()).toEqual({ code: 0, signal: null });
    await expect.poll(() => events.map(({ type }) => type)).toContain('disconnected');
    calling = false;
    await Promise.all(callers);
    const lost = events.find((event) => event.type === 'disconnected');
    expect(lost?.type === 'disconnected' && lost.error).toMatchObject({ closeCode: 4503 });
  });
});

test('a scan misses no key if the node restarts between pages', async () => {
  const folder = tempDir();
  const flags = [...NO_IO_THREADS, '--data-dir', folder, '--port', String(await freePort())];
  const server = await startServer({ flags });
  const client = open(server.url);
  const keys = Array.from({ length: 1000 }, (_, i) => `k${i}`);
  await client.setMany(keys.map((key) => [key, 'v']));
  const scan = client.scan({ pageSize: 100 });
  const found = new Set<unknown>();
  for (let i = 0; i < 500; i++) found.add((await scan.next()).value);
  await server.stop();
  const again = await startServer({ flags });
  for await (const key of scan) found.add(key);
  expect(keys.filter((key) => !found.has(key))).toEqual([]);
  await again.stop();
});

describe('an auth token', () => {
  const token = 'correct horse';
  let server: TestServer;
  beforeAll(async () => {
    server = await startServer({ environment: { ORLOP_AUTH_TOKEN: 'correct-horse' } });
    return () => server.stop('SIGKILL');
  });

  test('is accepted from the options or the URL', async () => {
    const byOption = open(server.url, { token: 'correct-horse' });
    expect(await byOption.set('k', 'v')).toBe(true);
    const byUrl = open(server.url.replace('ws://', 'ws://:correct-horse@'));
    expect(await byUrl.get('k')).toBe('v');
  });

  test.each([
    ['wrong', { token }],
    ['missing', {}],
  ])('that is %s fails the client with a typed error and no retry', async (_, options) => {
    const events: ClientEvent[] = [];
    const onEvent = (event: ClientEvent): void => void events.push(event);
    const client = open(server.url, {
      ...options,
      timeoutMs: ENDLESS_MS,
      connectTimeoutMs: 60_000,
      onEvent,
    });
    const error = await errorOf(client.get('k'));
    expect(error).toMatchObject({ name: 'UnauthenticatedError', code: 'UNAUTHENTICATED' });

    await sleep(500);
    expect(events.map((event) => event.type)).toEqual(['failed']);
    expect(await errorOf(client.set('k', 1))).toMatchObject({ code: 'UNAUTHENTICATED' });
  });
});

describe('closing', () => {
  test('waits for in-flight calls', async () => {
    const server = await startServer({ flags: NO_IO_THREADS });
    const client = connect(server.url);
    const entries = Array.from({ length: 20_000 }, (_, i) => [`k${i}`, i] as const);
    const stored = client.setMany(entries);
    const last = client.set('last', 'v');
    await client.ping();
    await client.close({ drainMs: 60_000 });
    expect(await stored).toBe(20_000);
    expect(await last).toBe(true);
    await expect(client.get('k')).rejects.toMatchObject({ code: 'CLOSED' });
    await server.stop();
  });
});
