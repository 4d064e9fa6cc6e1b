/** Which server gets a socket. Uses real sockets and clients, and a thread that only records. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket as TcpSocket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';
import { ignore } from '../../src/base/ignore.js';
import { systemRandom } from '../../src/base/random.js';
import { systemTimers, type Timers } from '../../src/base/timers.js';
import { connect as connectClient } from '../../src/client/index.js';
import { nodeSockets } from '../../src/client/platform/nodeSocket.js';
import { NO_CREDENTIALS } from '../../src/cluster/transport/peerCredentials.js';
import { PeerLink } from '../../src/cluster/transport/peerLink.js';
import { ALPN_PROTOCOLS, SOCKET_PATH, SUBPROTOCOL } from '../../src/protocol/wire.js';
import type { TlsCredentials } from '../../src/security/tlsFiles.js';
import type { HttpExchange, RequestHead } from '../../src/server/http/exchange.js';
import { loadListener } from '../../src/server/listeners/chooseListener.js';
import { NodeSocket } from '../../src/server/listeners/node/nodeSocket.js';
import type { ServerThread } from '../../src/server/serverThread.js';
import { tempDir } from '../support/tempDir.js';
import { makeAuthority, makeCertificate, writeCertificate } from './support/certificates.js';
import { HAS_NATIVE } from './support/listeners.js';
import { startTemporaryServer } from './support/temporaryServer.js';

const HOST = '127.0.0.1';
const authority = await makeAuthority();
const ca = authority.cert;
const { cert, key } = await makeCertificate({ issuer: authority });
const UPGRADE = [
  `GET ${SOCKET_PATH} HTTP/1.1`,
  'Host: localhost',
  'Connection: Upgrade',
  'Upgrade: websocket',
  'Sec-WebSocket-Version: 13',
  'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==',
  `Sec-WebSocket-Protocol: ${SUBPROTOCOL}`,
  '\r\n',
].join('\r\n');
const BY_UWS = `uWebSockets.js ${HOST}`;
const BY_WS = `ws ${HOST}`;

/** The polls of waiting sockets run only when the test calls them. */
async function listen(tls?: TlsCredentials, maxClientSockets = 100) {
  const state = { opened: [] as string[], sockets: 0, polls: [] as (() => void)[] };
  const after: Timers['after'] = (_, task) => {
    state.polls.push(task);
    const timer = { cancel: ignore, unref: () => timer };
    return timer;
  };
  const addSocket = (): boolean => ++state.sockets > 0;
  const thread = {
    limits: { maxFrameBytes: 1024, maxBackpressureBytes: 1024, frameTimeoutMs: 600_000 },
    reserve: {
      addSocket,
      tryAddClientSocket: () => state.sockets < maxClientSockets && addSocket(),
      removeSocket: () => state.sockets--,
    },
    timers: { ...systemTimers, after },
    pendingReplies: 0,
    pipeline: { flush: ignore },
    router: {
      handle: (exchange: HttpExchange) => exchange.respond({ status: 200, headers: [], body: '' }),
    },
    guard: (work: () => void) => work(),
    admit: (request: RequestHead) => ({ initiator: request.remoteEndpoint().address }),
    open: (socket: unknown, address: string) =>
      void state.opened.push(
        `${socket instanceof NodeSocket ? 'ws' : 'uWebSockets.js'} ${address}`,
      ),
  } as unknown as ServerThread;
  const listener = (await loadListener('native')).forMainThread(thread, tls);
  const port = await listener.listen(HOST, 0);
  onTestFinished(() => listener.close());
  const open = (): TcpSocket => {
    const socket = connect(port, HOST).on('error', ignore);
    onTestFinished(() => void socket.destroy());
    return socket;
  };
  const poll = () => {
    for (const task of state.polls.splice(0)) task();
    return state;
  };
  return { listener, port, state, open, poll };
}

describe.runIf(HAS_NATIVE)('the native listener', () => {
  it.each(['ws', 'wss'])('gives the client and peer links to uWebSockets.js (%s)', async (name) => {
    const hasTls = name === 'wss';
    const { listener, port, poll } = await listen(hasTls ? { cert, key } : undefined);
    const events = {
      onOpen: ignore,
      onMessage: ignore,
      onProgress: ignore,
      onClose: ignore,
      onProtocolError: ignore,
    };
    const url = `${name}://${HOST}:${port}${SOCKET_PATH}`;
    const client = nodeSockets({ ca })(url, events);
    onTestFinished(() => client.terminate());
    await expect.poll(() => poll().opened).toEqual([BY_UWS]);

    if (hasTls) listener.replaceTls({ cert, key });
    const link = new PeerLink({
      host: HOST,
      port,
      name: 'peer',
      credentials: { ...NO_CREDENTIALS, hasTls },
      timers: systemTimers,
      random: systemRandom,
      onUp: ignore,
      onDown: ignore,
      onResponses: ignore,
    });
    onTestFinished(() => link.stop());
    link.start();
    await expect.poll(() => poll().opened.slice(0, 2)).toEqual([BY_UWS, BY_UWS]);
  });

  it('serves other TLS clients with Node, and no HTTP after the offer of a WebSocket', async () => {
    const { port, open, poll } = await listen({ cert, key });
    const timer = setInterval(poll, 20);
    onTestFinished(() => clearInterval(timer));
    const request = (ALPNProtocols: string[], version: string): Promise<string> => {
      const socket = connectTls({ socket: open(), host: HOST, ca, ALPNProtocols });
      socket.write(`GET /livez HTTP/${version}\r\nhost: localhost\r\n\r\n`);
      return text(socket);
    };
    expect(await request(['h2', 'http/1.1'], '1.0')).toMatch(/^HTTP\/1\.1 200 /);
    expect(await request([...ALPN_PROTOCOLS], '1.1')).toMatch(/^HTTP\/1\.1 400 .*WebSocket/s);
    const other = new WebSocket(`wss://${HOST}:${port}${SOCKET_PATH}`, SUBPROTOCOL, {
      ca,
    });
    await once(other.on('error', ignore), 'open');
    expect(poll().opened).toEqual([BY_WS]);
  });

  it.each(['its client leaves', 'its request is refused'])(
    'begins one TLS handshake of an address at a time, and the next once %s',
    async (end) => {
      const { port, state, poll } = await listen({ cert, key });
      const options = {
        port,
        host: HOST,
        servername: 'localhost',
        ca,
        ALPNProtocols: ALPN_PROTOCOLS,
      };
      const first = connectTls(options).on('error', ignore).resume();
      await expect.poll(() => poll() && first.authorized).toBe(true);
      const second = connectTls(options).on('error', ignore);
      onTestFinished(() => void second.destroy());
      second.write(UPGRADE);
      await expect.poll(() => state.polls.length).toBe(1);
      if (end === 'its client leaves') first.destroy();
      else first.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n');
      await expect.poll(() => poll().opened).toEqual([BY_UWS]);
    },
  );

  it('waits for a request that comes late and in parts', async () => {
    const { state, open, poll } = await listen();
    const socket = open();
    for (const part of [UPGRADE.slice(0, 3), UPGRADE.slice(3, 50), UPGRADE.slice(50)]) {
      await expect.poll(poll).toMatchObject({ sockets: 1, opened: [] });
      await new Promise((resolve) => socket.write(part, resolve));
    }
    await expect.poll(() => poll().opened).toEqual([BY_UWS]);
    socket.destroy();
    await expect.poll(() => state.sockets).toBe(0);
  });

  it('gives a socket to Node if it stays silent, or would wait in the reserve', async () => {
    const { state, open, poll } = await listen(undefined, 1);
    const sockets = [open(), open()];
    await expect.poll(() => state.sockets).toBe(2);
    expect(state.polls).toHaveLength(1);
    while (state.polls.length > 0) poll();
    for (const socket of sockets) socket.write(UPGRADE);
    await expect.poll(() => state).toMatchObject({ sockets: 2, opened: [BY_WS, BY_WS] });
  });

  it('closes a waiting socket when its client leaves, or the listener closes', async () => {
    const { listener, state, open, poll } = await listen();
    const [ended, reset, kept] = [open(), open(), open()];
    await expect.poll(() => state.sockets).toBe(3);
    ended.end();
    reset.resetAndDestroy();
    await expect.poll(poll).toMatchObject({ sockets: 1, polls: { length: 1 } });
    listener.close();
    expect(await text(kept)).toBe('');
    await expect.poll(() => state.sockets).toBe(0);
  });
});

it.runIf(HAS_NATIVE).each(['ws', 'wss'])(
  'large values arrive whole once the buffers have used their budget (%s)',
  async (name) => {
    const tls = name === 'wss' ? { ca } : undefined;
    const flags = ['--listener', 'native', '--memory-limit', '256mb', '--max-value', '4mb'];
    if (tls) flags.push(...writeCertificate(tempDir(), 'node', { cert, key }));
    const { url } = await startTemporaryServer({ flags, tls });
    for (let n = 0; n < 4; n++) {
      const client = connectClient(url, { tls, timeoutMs: 60_000 });
      onTestFinished(() => client.close());
      const value = randomBytes(3_000_000 + n);
      await client.set('large', value);
      // Together they exceed the kernel's buffers, so that some wait in the node.
      const copies = await Promise.all([1, 2, 3, 4].map(() => client.get<Uint8Array>('large')));
      expect(copies.filter((copy) => copy && value.equals(copy))).toHaveLength(4);
    }
  },
);
