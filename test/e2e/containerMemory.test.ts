/** A node with default settings stays within the memory limit of its container. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { ignore } from '../../src/base/ignore.js';
import { OBJECT_BYTES } from '../../src/base/workBudget.js';
import { connect } from '../../src/client/index.js';
import { planMemory } from '../../src/config/processBudget.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../src/protocol/wire.js';
import { RespClient } from '../support/respClient.js';
import { upTo } from '../support/stores.js';
import { fetchNodes } from './support/cluster.js';
import { hasMountNamespaces, withMemoryLimit } from './support/mountNamespace.js';
import { freePorts } from './support/ports.js';
import { frameOf, get, hello } from './support/rawSocket.js';
import type { TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const MIB = 1024 * 1024;
const LIMIT_MIB = 256;

/** The test defaults of 64mb and one thread are also those of a node in this container. */
function start(...flags: string[]): Promise<TestServer> {
  const wrapper = withMemoryLimit(LIMIT_MIB * MIB);
  return startTemporaryServer({ flags, wrapper, skipReadiness: true });
}

/** Memory that the kernel cannot reclaim, unlike the pages of the executable. */
function anonymousMib({ pid }: TestServer): number {
  return Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
}

test.runIf(hasMountNamespaces).each([
  { valueBytes: 2000, writes: 150_000 },
  { valueBytes: 50, writes: 600_000 },
])(
  'while a peer misses $writes values of $valueBytes bytes @nightly',
  async ({ valueBytes, writes }) => {
    const ports = await freePorts(3);
    const join = ports.map((port) => `127.0.0.1:${port}`).join();
    const startAt = (port: number) => start('--gossip-port', `${port}`, '--join', join);
    const [a, b, c] = (await Promise.all(ports.map(startAt))) as [
      TestServer,
      TestServer,
      TestServer,
    ];
    await expect.poll(async () => (await fetchNodes(a)).topology?.members.length).toBe(3);
    await c.stop('SIGKILL');
    const cache = connect(a.url, { timeoutMs: 60_000, retryWrites: true });
    const value = Buffer.alloc(valueBytes, 1);
    let peakMib = 0;
    for (let done = 0; done < writes; done += 1000) {
      await Promise.all(Array.from({ length: 1000 }, (_, n) => cache.set(`k${done + n}`, value)));
      peakMib = Math.max(peakMib, anonymousMib(a), anonymousMib(b));
    }
    await cache.close();
    expect(peakMib).toBeLessThan(LIMIT_MIB);
  },
);

test.runIf(hasMountNamespaces)(
  'while many clients do not read their responses @nightly',
  async () => {
    const server = await start();
    const cache = connect(server.url, { timeoutMs: 60_000 });
    await cache.set('k', Buffer.alloc(100_000));
    const requests = frameOf(hello(), ...Array.from({ length: 200 }, (_, id) => get(id + 1, 'k')));
    const sockets: WebSocket[] = [];
    let peakMib = 0;
    for (let n = 0; n < 100; n++) {
      const socket = new WebSocket(`${server.url}${SOCKET_PATH}`, SUBPROTOCOL).on(
        'error',
        () => {},
      );
      sockets.push(socket);
      await new Promise((resolve) => socket.once('open', resolve));
      socket.pause();
      socket.send(requests);
      expect(await cache.get('k')).toHaveLength(100_000);
      peakMib = Math.max(peakMib, anonymousMib(server));
    }
    for (const socket of sockets) socket.terminate();
    await cache.close();
    expect(peakMib).toBeLessThan(LIMIT_MIB);
  },
);

/** Each opens a connection that does not read, and gives the function that asks for `k` often. */
const NOT_READING: Record<string, (server: TestServer) => Promise<() => void>> = {
  async Redis({ respPort }) {
    const socket = connectTcp(respPort, '127.0.0.1').on('error', ignore);
    onTestFinished(() => void socket.destroy());
    socket.write('PING\r\n');
    await once(socket, 'data');
    return () => socket.pause().write('GET k\r\n'.repeat(200));
  },
  async WebSocket({ url }) {
    const socket = new WebSocket(`${url}${SOCKET_PATH}`, SUBPROTOCOL).on('error', ignore);
    onTestFinished(() => socket.terminate());
    await once(socket, 'open');
    socket.send(frameOf(hello()));
    await once(socket, 'message');
    socket.pause();
    return () => socket.send(frameOf(...upTo(200).map((id) => get(id + 1, 'k'))));
  },
};

test.runIf(process.platform === 'linux').each(Object.entries(NOT_READING))(
  'while many %s clients that do not read send their requests at the same moment',
  async (_, open) => {
    const flags = ['--memory-limit', `${LIMIT_MIB}mb`, '--max-value', '4mb', '--resp-port', '0'];
    const server = await startTemporaryServer({ flags });
    const cache = connect(server.url, { timeoutMs: 60_000 });
    onTestFinished(() => cache.close());
    await cache.set('k', Buffer.alloc(100_000));
    const senders = await Promise.all(upTo(100).map(() => open(server)));
    // The node then finds all requests in one turn of its event loop.
    process.kill(server.pid, 'SIGSTOP');
    for (const send of senders) send();
    process.kill(server.pid, 'SIGCONT');
    for (const _ of upTo(200)) expect(await cache.get('k')).toHaveLength(100_000);
    const status = readFileSync(`/proc/${server.pid}/status`, 'utf8');
    expect(Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1024).toBeLessThan(LIMIT_MIB);
  },
);

test.runIf(hasMountNamespaces)('while clients fill their tables', async () => {
  const client = await RespClient.connect((await start('--resp-port', '0')).respPort, 3);
  const names = Array.from({ length: 100 }, (_, n) => `${n}`.padEnd(50_000));
  const replies = await client.pipeline(names.map((name) => ['SUBSCRIBE', name]));
  expect([replies[0]?.type, replies[99]?.type]).toEqual(['>', '-']);

  const script = 'local t = {} for i = 1, 20 do t[i] = ARGV[1] .. i end';
  expect(await client.raw('EVAL', script, 0, Buffer.alloc(MIB))).toContain('limit of 16 MiB');
  const shas = await client.pipeline(names.map((name) => ['SCRIPT', 'LOAD', `return ${name}`]));
  const ends = [shas[0]?.text ?? '', shas[99]?.text ?? ''];
  expect(await client.call('SCRIPT', 'EXISTS', ...ends)).toEqual([0, 1]);

  await client.call('CLIENT', 'TRACKING', 'ON');
  const frames: string[] = [];
  for (const name of names) frames.push(await client.raw('GET', name));
  expect(frames.some((frame) => frame.includes('invalidate'))).toBe(true);
  await client.close();
});

test('connections that watch too many keys together are closed', async () => {
  const flags = ['--memory-limit', `${LIMIT_MIB}mb`, '--resp-port', '0'];
  const { respPort } = await startTemporaryServer({ flags });
  const { budget } = planMemory({ cores: 2, memoryBytes: LIMIT_MIB * MIB }, { threads: 1 });
  const fitting = budget.connectionBytes / (OBJECT_BYTES + 'key:10000'.length);
  /** Watches as many keys as fill `share` of the memory for connections. */
  const watch = async (share: number): Promise<RespClient> => {
    const client = await RespClient.connect(respPort);
    for (let at = 0; at < share * fitting; at += 1000) {
      const keys = Array.from({ length: 1000 }, (_, n) => `key:${at + n}`);
      expect(await client.call('WATCH', ...keys)).toBe('OK');
    }
    return client;
  };
  const [largest, smallest] = [await watch(0.6), await watch(0.1)];
  expect(await largest.call('PING')).toBe('PONG');
  await watch(0.5);
  await expect(largest.call('PING')).rejects.toThrow();

  // The last of many keys still guards the transaction.
  await smallest.pipeline([['SET', 'key:3999', 'changed'], ['MULTI'], ['SET', 'k', 'v']]);
  expect(await smallest.call('EXEC')).toBeNull();
});
