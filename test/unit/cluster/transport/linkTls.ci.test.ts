/** Both sides of a link with cluster keys, over real sockets. */
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import {
  type ConnectionOptions,
  connect as connectTls,
  createServer as createTlsServer,
  type TLSSocket,
} from 'node:tls';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { ignore } from '../../../../src/base/ignore.js';
import { seededRandom } from '../../../../src/base/random.js';
import { exchangeKeyProofs, proofOf } from '../../../../src/cluster/transport/keyProofs.js';
import { type LinkKey, LinkKeyring } from '../../../../src/cluster/transport/linkKeyring.js';
import { connectWithKey, LINK_TLS } from '../../../../src/cluster/transport/linkTls.js';
import { KEYS_MAX } from '../../../../src/config/keys.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { ENCODING_UTF8, OP_HELLO, RESPONSE_HAS_VALUE } from '../../../../src/protocol/wire.js';
import { openLoadingServer } from '../../../../src/server/listeners/loadingServer.js';
import { PeerAcceptor } from '../../../../src/server/listeners/peerAcceptor.js';
import { makeCertificate } from '../../../e2e/support/certificates.js';
import { openLink, tryLink } from '../../../e2e/support/keyedLink.js';
import { listenInTest } from '../../../support/listen.js';
import { ManualTimers } from '../../../support/manualTimers.js';

const HOST = '127.0.0.1';
const TIMEOUT_MS = 60_000;
const [OLD, NEW] = [seededRandom(1).bytes(32), seededRandom(2).bytes(32)];
const keyring = (...keys: Uint8Array[]): LinkKeyring => new LinkKeyring(keys, 'orlop');
const certificate = await makeCertificate({});
const HELLO_RESPONSE = responseMessage({
  id: 0,
  opcode: OP_HELLO,
  status: STATUS.OK,
  flags: RESPONSE_HAS_VALUE,
  encoding: ENCODING_UTF8,
  body: '{}',
});

function open(port: number): Socket {
  const socket = connect({ port, host: HOST, noDelay: true }).on('error', ignore);
  onTestFinished(() => void socket.destroy());
  return socket;
}

/** Responds to every message as to a HELLO. */
function createWebSocketServer(onOpen: (socket: WebSocket, stream: TLSSocket) => void = ignore) {
  const server = createHttpServer();
  new WebSocketServer({ server }).on('connection', (socket, request) => {
    socket.on('error', ignore).on('message', () => socket.send(HELLO_RESPONSE));
    onOpen(socket, request.socket as TLSSocket);
  });
  return server;
}

/** Clients get their bytes back. Without `provesKeys`, it is an attacker who has the keys. */
async function startResponder(keys: LinkKeyring, provesKeys = true) {
  const links: { socket: WebSocket; stream: TLSSocket }[] = [];
  const [refused, accepted]: [string[], Socket[]] = [[], []];
  const timers = new ManualTimers();
  const http = createWebSocketServer((socket, stream) => {
    links.push({ socket, stream });
    const key = acceptor.keyOf(stream) as LinkKey;
    const link = { socket, stream, role: 'responder', key } as const;
    if (provesKeys) exchangeKeyProofs(link, keys, () => socket.terminate());
  });
  const acceptor = new PeerAcceptor({
    keys,
    timers,
    timeoutMs: TIMEOUT_MS,
    servePeer: (socket) => http.emit('connection', socket),
    serveClient: (socket) => socket.pipe(socket),
    onRefused: (address) => refused.push(address),
  });
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    accepted.push(socket);
    acceptor.accept(socket);
  });
  return { port: await listenInTest(server), links, refused, accepted, timers };
}

function handshake(port: number, options: ConnectionOptions): Promise<TLSSocket | undefined> {
  const socket = connectTls({ ...LINK_TLS, socket: open(port), ...options });
  return once(socket, 'secureConnect').then(
    () => socket,
    () => undefined,
  );
}

describe('the responder', () => {
  it('accepts each of its keys', async () => {
    const { port, refused } = await startResponder(keyring(OLD, NEW));
    expect([await tryLink(port, OLD), await tryLink(port, NEW), refused]).toEqual(['up', 'up', []]);
  });

  it.each([
    ['another key', keyring(NEW, OLD)],
    ['the name of another cluster', new LinkKeyring([OLD], 'other')],
  ])('refuses %s, which the initiator reports once', async (_, keys) => {
    const { port, refused, links } = await startResponder(keyring(OLD));
    const onKeyRejected = vi.fn();
    openLink(port, keys, { onKeyRejected });
    await expect.poll(() => refused.slice(0, 3)).toEqual([HOST, HOST, HOST]);
    expect([onKeyRejected.mock.calls.length, links]).toEqual([1, []]);
  });

  it('refuses an initiator that has only the identity of a key, no key, or TLS 1.2', async () => {
    const { port, refused } = await startResponder(keyring(OLD));
    const { identity, psk } = keyring(OLD).primary;
    const attempts: ConnectionOptions[] = [
      { pskCallback: () => ({ identity, psk: keyring(NEW).primary.psk }) },
      {},
      {
        minVersion: 'TLSv1.2',
        maxVersion: 'TLSv1.2',
        ciphers: 'PSK',
        pskCallback: () => ({ identity, psk }),
      },
    ];
    for (const options of attempts)
      expect(await handshake(port, { rejectUnauthorized: false, ...options })).toBeUndefined();
    expect(refused).toEqual([HOST]);
  });

  it('resumes no session', async () => {
    const { port } = await startResponder(keyring(OLD));
    const [session] = await once(connectWithKey(open(port), keyring(OLD).primary), 'session');
    expect(await handshake(port, { rejectUnauthorized: false, session })).toBeUndefined();
  });

  it('recognizes a ClientHello that arrives in pieces', async () => {
    const { port, accepted } = await startResponder(keyring(OLD));
    const proxy = createServer(async (socket) => {
      const upstream = open(port);
      const [hello] = (await once(socket, 'data')) as [Buffer];
      for (const [from, to] of [
        [0, 1],
        [1, 4],
        [4, 40],
      ] as const) {
        upstream.write(hello.subarray(from, to));
        await expect.poll(() => accepted[0]?.bytesRead).toBe(to);
      }
      upstream.write(hello.subarray(40));
      socket.on('error', ignore).pipe(upstream).pipe(socket);
    });
    expect(await tryLink(await listenInTest(proxy), OLD)).toBe('up');
  });

  it.each([
    ['one byte', 'G'],
    ['an HTTP request', 'GET / HTTP/1.1\r\n\r\n\xff'],
    ['the ClientHello of a client', '\x16\x03\x01\x00\x09\x08http/1.1'],
    ['the start of an oversized record', '\x16\x03\x01\xff\xff'],
  ])('passes %s on unchanged', async (_, bytes) => {
    const { port } = await startResponder(keyring(OLD));
    const socket = open(port).setEncoding('latin1').end(bytes, 'latin1');
    expect(await text(socket)).toBe(bytes);
  });

  it('closes a socket that ends or stays silent before its purpose is known', async () => {
    const { port, accepted, timers } = await startResponder(keyring(OLD));
    await once(open(port).end('\x16').resume(), 'close');
    const silent = open(port).resume();
    await expect.poll(() => accepted.length).toBe(2);
    timers.advance(TIMEOUT_MS);
    await once(silent, 'close');
  });
});

describe('the initiator', () => {
  it('refuses a responder without the key, even if Node is told to trust everything', async () => {
    vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    vi.spyOn(process, 'emitWarning').mockImplementation(ignore);
    onTestFinished(() => void [vi.unstubAllEnvs(), vi.restoreAllMocks()]);
    const http = createWebSocketServer();
    const secure = createTlsServer(certificate, (socket) => http.emit('connection', socket));
    for (const server of [http, secure])
      expect(await tryLink(await listenInTest(server), OLD, { once: true })).toBe('down');
  });

  it.each([[undefined], [certificate]])(
    'does not blame its key for a loading node',
    async (tls) => {
      const server = await openLoadingServer(HOST, 0, () => ({ pass: 1, share: 0.5 }), tls);
      onTestFinished(() => server.close());
      expect(await tryLink(server.port, OLD, { once: true })).toBe('down');
    },
  );

  it('drops a connection with a TCP reset', async () => {
    const { port, links } = await startResponder(keyring(OLD));
    const link = openLink(port, OLD);
    await expect.poll(() => link.up).toBe(true);
    const failed = once(links[0]?.stream as TLSSocket, 'error');
    link.drop();
    expect(await failed).toMatchObject([{ code: 'ECONNRESET' }]);
  });
});

describe('a change of keys', () => {
  async function connectBoth(provesKeys = true) {
    const keys = { initiator: keyring(OLD), responder: keyring(OLD) };
    const { port, links } = await startResponder(keys.responder, provesKeys);
    let send: (frame: Uint8Array) => void = ignore;
    let finish: (isUp: boolean) => void = ignore;
    const link = openLink(port, keys.initiator, {
      onUp: (it) => (send = it),
      onResponses: () => finish(true),
      onDown: () => finish(false),
    });
    await expect.poll(() => link.up).toBe(true);
    /** Whether the link is still up. Each side has then got the proofs that the other has sent. */
    const roundTrip = (): Promise<boolean> =>
      new Promise((resolve) => {
        finish = resolve;
        send(Uint8Array.of(1));
      });
    return { keys, links, roundTrip };
  }

  const others = Array.from({ length: KEYS_MAX - 2 }, (_, n) => seededRandom(3 + n).bytes(32));
  const STEPS = [[OLD, ...others, NEW], [NEW, OLD], [NEW]];

  it('keeps the link through a rotation, whichever side takes each step first', async () => {
    for (let order = 0; order < 2 ** STEPS.length; order++) {
      const { keys, links, roundTrip } = await connectBoth();
      for (const [step, next] of STEPS.entries()) {
        const sides = [keys.initiator, keys.responder];
        for (const side of order & (1 << step) ? sides.reverse() : sides) {
          side.replace(next);
          // Its response must not replace the proofs.
          links[0]?.socket.ping();
          expect([order, step, await roundTrip()]).toEqual([order, step, true]);
        }
      }
    }
  });

  it.each(['initiator', 'responder'] as const)(
    'ends the link when the %s removes the last common key',
    async (side) => {
      const { keys, roundTrip } = await connectBoth();
      keys[side].replace([NEW, OLD]);
      expect(await roundTrip()).toBe(true);
      keys[side].replace([NEW]);
      expect(await roundTrip()).toBe(false);
    },
  );

  it.each(['reflected', 'of another connection'])('is not fooled by a proof %s', async (kind) => {
    const { keys, links, roundTrip } = await connectBoth(false);
    const socket = links[0]?.socket as WebSocket;
    const foreign = proofOf(keyring(NEW).primary, 'responder', new Uint8Array(32));
    keys.initiator.replace([NEW, OLD]);
    const [proofs] = await once(socket, 'pong');
    socket.pong(kind === 'reflected' ? proofs : foreign);
    expect(await roundTrip()).toBe(true);
    keys.initiator.replace([NEW]);
    expect(await roundTrip()).toBe(false);
  });

  it('ends a link whose key is removed between the handshake and the upgrade', async () => {
    const keys = keyring(OLD);
    const { port, links } = await startResponder(keys);
    const stream = connectWithKey(open(port), keys.primary);
    await once(stream, 'secureConnect');
    keys.replace([NEW]);
    const socket = new WebSocket(`ws://${HOST}`, { createConnection: () => stream });
    await new Promise((resolve) => socket.on('error', ignore).on('close', resolve));
    expect(links).toHaveLength(1);
  });
});
