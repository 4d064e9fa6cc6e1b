/** I/O threads that run out of heap, throw or are stuck. A preloaded script causes all three. */
import { writeFileSync } from 'node:fs';
import { get as httpGet } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { tempDir } from '../support/tempDir.js';
import { fetchView, SHARDED } from './support/cluster.js';
import { get, RawSocket, set } from './support/rawSocket.js';
import { untilLogged } from './support/security.js';
import type { ServerOptions, TestServer } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';
import { TestCluster } from './support/testCluster.js';

const folder = tempDir();
const COMMAND_FILE = join(folder, 'command.json');
const PRELOAD_FILE = join(folder, 'preload.cjs');

/** On SIGWINCH, the main thread passes the command in the file to the thread of its lane. */
const PRELOAD = `
  const { isMainThread, workerData } = require('node:worker_threads');
  const channel = new BroadcastChannel('faults');
  if (isMainThread) {
    const released = new Int32Array(new SharedArrayBuffer(4));
    process.on('SIGWINCH', () => {
      const command = JSON.parse(require('node:fs').readFileSync(${JSON.stringify(COMMAND_FILE)}));
      Atomics.store(released, 0, command.release ? 1 : 0);
      if (command.release) Atomics.notify(released, 0);
      channel.postMessage({ ...command, released });
    });
  }
  channel.onmessage = ({ data: { lane, fillMib, error, released } }) => {
    if (lane === undefined || lane !== workerData?.lane) return;
    if (error !== undefined) {
      setImmediate(() => Atomics.wait(released, 0, 0));
      throw new Error(error);
    }
    if (fillMib === undefined) Atomics.wait(released, 0, 0);
    else globalThis.kept = Array.from({ length: fillMib }, () => new Array(2 ** 17).fill(0));
  };
  channel.unref();`;
writeFileSync(PRELOAD_FILE, PRELOAD);

const HEAP_MIB = 96;
const environment = { NODE_OPTIONS: `--require ${PRELOAD_FILE} --max-old-space-size=${HEAP_MIB}` };
const STUCK = 'I/O thread stuck';

type Command = { lane: number; fillMib?: number; error?: string } | { release: true };

function send(server: TestServer, command: Command) {
  writeFileSync(COMMAND_FILE, JSON.stringify(command));
  server.process.kill('SIGWINCH');
}

async function start(flags: ServerOptions['flags'] = []): Promise<TestServer> {
  return startTemporaryServer({ flags: ['--threads', '1', ...flags], environment });
}

/** Returns the status and the body. It opens a new connection, as a probe does. */
function probe({ httpUrl }: TestServer, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    httpGet(httpUrl + path, { agent: false, signal: AbortSignal.timeout(10_000) }, (reply) => {
      text(reply).then((body) => resolve(`${reply.statusCode} ${body}`), reject);
    }).on('error', reject);
  });
}

const pollProbe = (server: TestServer, path: string) => expect.poll(() => probe(server, path));

// With sockets of uWebSockets.js, Node's termination of the thread would abort the process.
it('a thread of the portable listener that runs out of heap is replaced', async () => {
  const server = await start(['--listener', 'portable', '--thread-timeout', '10m']);
  const socket = await RawSocket.connect(server.url);
  await socket.request(set(1, 'key', 'kept'));
  send(server, { lane: 1, fillMib: 1.25 * HEAP_MIB });
  expect([1006, 1011]).toContain((await socket.closed).code);
  await expect.poll(server.output).toContain('JS heap out of memory');
  await pollProbe(server, '/readyz').toMatch(/^200/);
  const { body } = await (await RawSocket.connect(server.url)).request(get(1, 'key'));
  expect(Buffer.from(body).toString()).toBe('kept');
  expect(await probe(server, '/metrics')).toContain('\norlop_io_thread_failures_total 1\n');
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});

it('a node says why and exits if a failed thread does not stop', async () => {
  const server = await start(['--thread-timeout', '1s', '--data-dir', join(folder, 'data')]);
  await RawSocket.connect(server.url).catch(() => {});
  send(server, { lane: 1, error: 'a bug' });
  expect(await server.exited).toEqual({ code: 70, signal: null });
  expect(server.output()).toContain('I/O thread 1 has failed and does not stop: a bug');
  expect(server.output()).toContain('"msg":"stopped"');
});

it('a stuck thread fails the probes, and the peers take over until it responds', async () => {
  const first = ['--threads', '2', '--thread-timeout', '2s', '--resp-port', '0'];
  const cluster = await TestCluster.start((_, n) => [...SHARDED, ...(n === 0 ? first : [])], 3, {
    environment: (_, n) => (n === 0 ? environment : {}),
  });
  const [a, b] = cluster.abc;
  await cluster.waitUntilReady();
  // A probe that reaches the thread before it is known to be stuck would only time out.
  const block = (lane: number) => untilLogged(a, STUCK, () => send(a, { lane }));
  await block(1);
  await pollProbe(a, '/livez').toMatch(/^503 .*THREAD_STUCK/);
  await pollProbe(a, '/readyz').toMatch(/^503 .*THREAD_STUCK/);
  await pollProbe(a, '/metrics').toContain('\norlop_io_threads_stuck 1\n');
  await pollProbe(a, '/cache/cluster/status').toContain('a has a stuck I/O thread');
  await expect.poll(() => fetchView(b)).toContain('a dead');
  for (const key of 'abcdefgh') {
    await expect.poll(() => cluster.put(1, key, 'value', 'quorum')).toBe(204);
    const put = () => fetch(`${b.httpUrl}/v1/strong/keys/${key}`, { method: 'PUT', body: 'value' });
    await expect.poll(async () => (await put()).ok).toBe(true);
  }

  // Only the main thread is left. It answers probes, and serves no client.
  await block(2);
  await pollProbe(a, '/v1/keys/a').toMatch(/^503 .*no I\/O thread/);
  await pollProbe(a, '/livez').toMatch(/^503 .*THREAD_STUCK/);
  await expect(RawSocket.open(a.url)).rejects.toThrow(/503/);
  expect(await text(connect(a.respPort, '127.0.0.1'))).toBe('');

  send(a, { release: true });
  await pollProbe(a, '/readyz').toMatch(/^200/);
  await pollProbe(a, '/v1/keys/a').toBe('200 value');

  // A stuck thread does not hold up a shutdown.
  await block(1);
  await pollProbe(a, '/metrics').toContain('\norlop_io_threads_stuck 1\n');
  expect(await a.stop()).toEqual({ code: 0, signal: null });
});
