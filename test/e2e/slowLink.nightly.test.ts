/** A value that needs longer than every timeout of a connection still arrives, on each protocol. */
import { connect as connectTcp, createServer, type Socket } from 'node:net';
import { PassThrough, type Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { ignore } from '../../src/base/ignore.js';
import { type ClientEvent, connect } from '../../src/client/index.js';
import { listenInTest } from '../support/listen.js';
import { RespClient } from '../support/respClient.js';
import { tempDir } from '../support/tempDir.js';
import type { ProtocolAdapter } from './conformance/adapter.js';
import { grpcAdapter } from './conformance/grpcAdapter.js';
import { thriftBinaryAdapter } from './conformance/thriftAdapter.js';
import { webSocketAdapter } from './conformance/webSocketAdapter.js';
import { makeCertificate, writeCertificate } from './support/certificates.js';
import { LISTENER_NAMES } from './support/listeners.js';
import { RPC_PORT_FLAGS } from './support/server.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const HOST = '127.0.0.1';
/** Far more than the kernel buffers. It takes six seconds. */
const VALUE = Buffer.alloc(15_000_000, 'v');
const BYTES_PER_MS = 2500;
const FLAGS = [
  '--frame-timeout',
  '3s',
  '--memory',
  '512mb',
  '--max-value',
  '16mb',
  '--threads',
  '1',
];

function throttle(from: Readable, to: Socket): void {
  from.on('error', ignore).on('close', () => to.end());
  let freeMs = 0;
  from.on('data', (bytes: Buffer) => {
    to.write(bytes);
    // It makes up for late timers, so that a busy machine does not slow the link further.
    const nowMs = performance.now();
    freeMs = Math.max(freeMs, nowMs - 500) + bytes.length / BYTES_PER_MS;
    if (freeMs <= nowMs) return;
    from.pause();
    setTimeout(() => from.resume(), freeMs - nowMs);
  });
}

/** Returns a port whose connections are slow ones to `port`. It may buffer a whole download. */
async function slowLinkTo(port: number, isBuffered = false): Promise<number> {
  const server = createServer((near) => {
    const far = connectTcp(port, HOST);
    throttle(near, far);
    const buffer = () => new PassThrough({ highWaterMark: 2 * VALUE.length });
    throttle(isBuffered ? far.on('error', ignore).pipe(buffer()) : far, near);
  });
  return listenInTest(server);
}

/** Each of these reads and writes the value at the same time, and returns what went wrong. */
async function withClient(port: number, ca?: string): Promise<unknown[]> {
  const origin = ca ? 'wss://localhost' : `ws://${HOST}`;
  const problems: unknown[] = [];
  const onEvent = (event: ClientEvent) =>
    event.type === 'disconnected' && problems.push(event.error);
  const options = { timeoutMs: 60_000, ...(ca && { tls: { ca } }) };
  const direct = connect(`${origin}:${port}`, options);
  await direct.set('native', VALUE);
  await direct.close();
  const transfers = ['read', 'buffered read', 'write'].map(async (kind) => {
    const url = `${origin}:${await slowLinkTo(port, kind === 'buffered read')}`;
    const client = connect(url, { ...options, stallMs: 2000, onEvent });
    await client.ping();
    const transfer = kind === 'write' ? client.set('native', VALUE) : client.get('native');
    // It times out behind the value, after which a silent connection would be dropped.
    client.get('small', { timeoutMs: 50 }).catch(ignore);
    await transfer.then(() => client.ping()).catch((error) => problems.push(error));
    await client.close();
  });
  await Promise.all(transfers);
  return problems;
}

async function withAdapter(adapter: ProtocolAdapter, port: number): Promise<unknown[]> {
  const key = adapter.name;
  const set = { kind: 'set', key, value: { encoding: 'bytes', data: VALUE } } as const;
  const call = async (to: number, request: typeof set | { kind: 'get'; key: string }) => {
    const client = await adapter.connect({ host: HOST, port: to });
    const { status } = await client.call(request).finally(() => client.close());
    return status === 'OK' ? [] : [`${key} ${request.kind}: ${status}`];
  };
  await call(port, set);
  const slow = await slowLinkTo(port);
  return (await Promise.all([call(slow, set), call(slow, { kind: 'get', key })])).flat();
}

async function withRedis(port: number): Promise<unknown[]> {
  const call = async (to: number, ...command: (string | Buffer)[]) => {
    const client = await RespClient.connect(to);
    const reply = await client.call(...command).finally(() => client.close());
    return reply instanceof Error || reply === null ? [reply] : [];
  };
  await call(port, 'SET', 'redis', VALUE);
  const slow = await slowLinkTo(port);
  return (
    await Promise.all([call(slow, 'SET', 'redis', VALUE), call(slow, 'GET', 'redis')])
  ).flat();
}

async function expectNoProblems(transfers: readonly Promise<unknown[]>[]): Promise<void> {
  const problems = await Promise.all(transfers.map((it) => it.catch((error) => [error])));
  expect(problems.map(String)).toEqual(transfers.map(() => ''));
}

it('no protocol takes a slow transfer for a stalled connection', async () => {
  const certificate = await makeCertificate();
  const tlsFlags = writeCertificate(tempDir(), 'node', certificate);
  const tls = { ca: certificate.cert };
  const [plain, ...secure] = await Promise.all([
    startTemporaryServer({
      flags: [...FLAGS, '--listener', 'portable', '--resp-port', '0', ...RPC_PORT_FLAGS],
    }),
    ...LISTENER_NAMES.map((name) =>
      startTemporaryServer({ flags: [...FLAGS, '--listener', name, ...tlsFlags], tls }),
    ),
  ]);
  // The links run in this process, and go silent for seconds if all transfers keep it busy at once.
  await expectNoProblems([
    withClient(plain.port),
    ...secure.map(({ port }) => withClient(port, tls.ca)),
  ]);
  await expectNoProblems([
    withAdapter(webSocketAdapter, plain.port),
    withAdapter(grpcAdapter, plain.grpcPort),
    withAdapter(thriftBinaryAdapter, plain.thriftPort),
    withRedis(plain.respPort),
  ]);
});
