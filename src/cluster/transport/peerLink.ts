/**
 * An outbound connection to another node, using the client protocol, with automatic reconnect. It
 * runs over TLS with a cluster key, which also grants peer permissions; on loopback without keys, a
 * token does. The remote node id and instance id must match the topology, because an address can be
 * reassigned. The link does not interpret its traffic.
 *
 *   connecting ─open─▶ HELLO ─OK─▶ up ─closed─▶ backoff ─▶ connecting
 *
 * A network partition closes nothing, and TCP retransmits with growing delays. So an idle peer is
 * pinged, and a silent connection is aborted with a TCP reset: data sent on it is treated as lost
 * and must not arrive after the partition heals.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';
import { backoffMs } from '../../base/backoff.js';
import { endpointOf, type HostPort } from '../../base/hosts.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { ProtocolError } from '../../protocol/errors.js';
import { fragmentsOf } from '../../protocol/fragments.js';
import { decodeHelloResponse, encodeHello, type HelloResponse } from '../../protocol/hello.js';
import { requestFrame } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { ALPN_PROTOCOLS, OP_HELLO, SOCKET_PATH, SUBPROTOCOL } from '../../protocol/wire.js';
import { PEER_LINK_HEADER } from '../../security/remoteEndpoint.js';
import { connectDirectly } from '../../sockets/directSocket.js';
import { readMessages } from '../../sockets/frameFastPath.js';
import { zeroMaskHeader } from '../../sockets/frameMasker.js';
import { limitTlsRecords } from '../../sockets/tlsRecords.js';
import { TrackedWriter } from '../../sockets/trackedWriter.js';
import { unwrittenBytes, writtenBytes } from '../../sockets/transferProgress.js';
import { exchangeKeyProofs } from './keyProofs.js';
import type { LinkKey } from './linkKeyring.js';
import { connectWithKey, isKeyRejection } from './linkTls.js';
import type { PeerCredentials } from './peerCredentials.js';

/**
 * A `createConnection` for `ws` that calls `secure` only once `tcp` has connected, because Node 20
 * has crashed with an earlier start of TLS.
 */
function onceConnected(tcp: Socket, handshakeMs: number, secure: () => Socket): typeof connect {
  const create = (_: unknown, done: (error: Error | null, stream?: Socket) => void): void => {
    const onTimeout = (): void => void tcp.destroy(new Error('the connection timed out'));
    tcp.setTimeout(CONNECT_TIMEOUT_MS, onTimeout).on('error', done);
    tcp.once('connect', () => {
      tcp.setTimeout(0, onTimeout);
      // Without an agent, node:http leaves it to this function to start the timeout.
      done(null, secure().setTimeout(handshakeMs));
    });
  };
  // The types of `ws` lack the form with a callback.
  return create as unknown as typeof connect;
}

function startTls(socket: Socket, key: LinkKey | undefined): Socket {
  if (key !== undefined) return connectWithKey(socket, key);
  // Without keys, a cluster is confined to loopback, and TLS only gets the link through the port.
  const tls = connectTls({ socket, rejectUnauthorized: false, ALPNProtocols: [...ALPN_PROTOCOLS] });
  limitTlsRecords(tls);
  return tls;
}

/** A reconnecting link to a peer. */
export interface Link {
  /** Whether the handshake has completed. */
  readonly up: boolean;
  /** Whether the link has been down since its last failure. */
  readonly failed: boolean;
  /** Bytes buffered for sending, if the transport buffers. */
  readonly unsentBytes?: number;
  /** A number that changes while the kernel takes buffered bytes. */
  readonly writtenBytes?: number;
  /**
   * Returns true if the kernel has transmitted every frame. Otherwise it calls back once that is
   * so, in the order of the calls, or never if the connection ends first.
   */
  whenSent?(done: () => void): boolean;
  /** For how long the last connection had been silent, if it was reset for that; otherwise 0. */
  readonly silentMs?: number;
  /** Starts connecting. */
  start(): void;
  /** Resets the current connection, then reconnects. */
  drop(): void;
  /** Closes the link permanently. */
  stop(): void;
}

/** Creates a link; replaceable in tests and simulations. */
export type LinkFactory = (deps: PeerLinkDeps) => Link;

/** The target, credentials and callbacks of a link. */
export interface PeerLinkDeps extends Pick<Runtime, 'timers' | 'random'>, Required<HostPort> {
  /** The client name sent in HELLO. */
  readonly name: string;
  /**
   * The peer's identity in the latest topology; undefined if it was removed. Without this function,
   * any node that has the key is accepted.
   */
  readonly expected?: () => { readonly id: string; readonly instanceId: string } | undefined;
  /** Called when a different node responds. The connection is then closed. */
  readonly onWrongPeer?: (hello: HelloResponse) => void;
  /** Called when the peer rejects this node's key, once until the next successful handshake. */
  readonly onKeyRejected?: () => void;
  /** Whether the peer has announced that it may not respond; see `membership/linkMonitor.ts`. */
  readonly isPeerBusy?: () => boolean;
  readonly credentials: PeerCredentials;
  /**
   * The handshake completed. `send` is valid until `onDown`, and does not keep its argument. The
   * peer has no room for a request above `maxFrameBytes`, except for a transaction.
   */
  readonly onUp: (
    send: (frame: Uint8Array) => void,
    run: string | undefined,
    maxFrameBytes?: number,
  ) => void;
  /** The connection was lost or could not be established. */
  readonly onDown: () => void;
  /**
   * Receives a frame of responses. The reader and its bytes are valid only during the call. A
   * `ProtocolError` from it closes the connection.
   */
  readonly onResponses: (responses: ResponseReader) => void;
}

/** Requests wait for the first attempt after a failure, which shows if the peer has crashed. */
const INITIAL_BACKOFF_MS = 10;
const MAX_BACKOFF_MS = 1000;
const CONNECT_TIMEOUT_MS = 3000;
const MAX_HANDSHAKE_MS = 12_000;
const KEEPALIVE_INTERVAL_MS = 1000;
/** A connection on which no bytes move for this long is reset. */
const IDLE_TIMEOUT_MS = 5000;
/** A message holds at most 1 MiB or a single response. */
const MAX_MESSAGE_BYTES = 2 ** 30;

/** A `Link` over a WebSocket. */
export class PeerLink implements Link {
  up = false;
  failed = false;
  silentMs = 0;
  readonly #deps: PeerLinkDeps;
  readonly #reader = new ResponseReader();
  #socket: WebSocket | undefined;
  /** The TCP socket, once it is upgraded. A TLS socket cannot send a reset. */
  #tcp: Socket | undefined;
  #writer: TrackedWriter | undefined;
  #keyRejected = false;
  #stopped = false;
  #retries = 0;
  #timer: Timer | undefined;

  constructor(deps: PeerLinkDeps) {
    this.#deps = deps;
  }

  get unsentBytes(): number {
    return this.#socket?.bufferedAmount ?? 0;
  }

  get writtenBytes(): number {
    return this.#writer === undefined ? 0 : writtenBytes(this.#writer.socket);
  }

  whenSent(done: () => void): boolean {
    // A connection that is closing has dropped the last frames.
    return this.#socket?.readyState === WebSocket.OPEN && this.#writer?.whenSent(done) === true;
  }

  /** Starts connecting. */
  start(): void {
    const { host, port, credentials } = this.#deps;
    const url = `ws://${endpointOf(host, port)}${SOCKET_PATH}`;
    if (!URL.canParse(url)) {
      // A peer may have joined with an invalid address. A corrected one gets a new link.
      this.failed = true;
      return;
    }
    const key = credentials.keys?.primary;
    const isPlain = key === undefined && credentials.hasTls !== true;
    const plain = isPlain ? connectDirectly(host, port) : undefined;
    const tcp = plain ?? connect({ host, port });
    // A node that accepts connections but is slow to greet them would never get done otherwise.
    const handshakeMs = backoffMs(this.#retries, CONNECT_TIMEOUT_MS, MAX_HANDSHAKE_MS);
    const socket = new WebSocket(url, [SUBPROTOCOL], {
      perMessageDeflate: false,
      maxPayload: MAX_MESSAGE_BYTES,
      handshakeTimeout: handshakeMs,
      headers: { [PEER_LINK_HEADER]: '1' },
      createConnection: onceConnected(tcp, handshakeMs, () => plain ?? startTls(tcp, key)),
    });
    this.#socket = socket;
    this.#tcp = undefined;
    socket.on('upgrade', ({ socket: stream }) =>
      socket.on('open', () => {
        this.#tcp = tcp;
        if (plain) readMessages(plain, MAX_MESSAGE_BYTES, (data) => socket.emit('message', data));
        this.#onOpen(socket, stream, key);
      }),
    );
    socket.on('error', (error) => {
      if (isKeyRejection(error)) this.#reportKeyRejection();
      socket.terminate();
    });
    socket.on('close', () => {
      // `ws` does not have the socket before it has connected.
      if (tcp.connecting) tcp.destroy();
      this.#onClose(socket);
    });
  }

  #onOpen(socket: WebSocket, stream: Socket, key: LinkKey | undefined): void {
    const { name, credentials } = this.#deps;
    socket.on('message', ({ buffer, byteOffset, length }: Buffer) =>
      // A plain Uint8Array, because `Buffer.slice` does not copy.
      this.#onFrame(socket, stream, new Uint8Array(buffer, byteOffset, length)),
    );
    this.#startKeepalive(socket, stream);
    if (credentials.keys !== undefined && key !== undefined) {
      const link = { socket, stream: stream as TLSSocket, role: 'initiator', key } as const;
      exchangeKeyProofs(link, credentials.keys, () => this.drop());
    }
    const value = encodeHello(credentials.token);
    socket.send(requestFrame({ id: 0, opcode: OP_HELLO, key: name, value }));
  }

  /** Pings an idle connection and resets a silent one. */
  #startKeepalive(socket: WebSocket, stream: Socket): void {
    let receivedBytes = 0;
    let unwritten = 0;
    let silentMs = 0;
    // Count ticks instead of elapsed time, so a pause of this process is not a timeout.
    const timer = this.#deps.timers.every(KEEPALIVE_INTERVAL_MS, () => {
      // A ping waits behind other data. A full buffer makes room only as the peer acknowledges.
      const isSending = unwritten > 0 && unwrittenBytes(stream) !== unwritten;
      const isAlive = isSending || stream.bytesRead > receivedBytes;
      silentMs = isAlive ? 0 : silentMs + KEEPALIVE_INTERVAL_MS;
      receivedBytes = stream.bytesRead;
      unwritten = unwrittenBytes(stream);
      this.silentMs = silentMs > IDLE_TIMEOUT_MS ? silentMs : 0;
      if (silentMs > IDLE_TIMEOUT_MS && !this.#deps.isPeerBusy?.()) this.drop();
      else if (silentMs > 0) socket.ping();
    });
    timer.unref();
    socket.on('close', () => timer.cancel());
  }

  #onFrame(socket: WebSocket, stream: Socket, frame: Uint8Array): void {
    if (socket !== this.#socket) return;
    const reader = this.#reader;
    reader.reset(frame);
    try {
      if (this.up) this.#deps.onResponses(reader);
      else if (reader.next() && reader.status === STATUS.OK) this.#onHello(socket, stream);
      else socket.terminate();
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error;
      // Messages that have already arrived must not be taken for the successors of the lost ones.
      socket.removeAllListeners('message').terminate();
    }
    reader.release();
  }

  #onHello(socket: WebSocket, stream: Socket): void {
    const { bytes, bodyAt, bodyEnd } = this.#reader;
    const hello = decodeHelloResponse(readText(bytes, bodyAt, bodyEnd));
    const expected = this.#deps.expected?.();
    const isExpected =
      expected === undefined
        ? this.#deps.expected === undefined
        : hello.node === expected.id && hello.boot === expected.instanceId;
    if (!isExpected) {
      this.#deps.onWrongPeer?.(hello);
      socket.terminate();
      return;
    }
    this.up = true;
    this.failed = false;
    this.#keyRejected = false;
    this.#retries = 0;
    const writer = new TrackedWriter(stream, this.#deps.timers);
    this.#writer = writer;
    // Masking protects proxies from chosen bytes (RFC 6455, 10.3), which encryption already does
    // beyond loopback. Without compression, `ws` queues nothing that these writes could overtake.
    const send = (frame: Uint8Array): void => {
      if (frame.length > hello.maxFrame) for (const fragment of fragmentsOf(frame)) send(fragment);
      else if (socket.readyState === WebSocket.OPEN)
        writer.write([zeroMaskHeader(frame.length), frame]);
    };
    this.#deps.onUp(send, hello.run, hello.maxJoinedFrame ?? hello.maxFrame);
  }

  #onClose(socket: WebSocket): void {
    if (socket !== this.#socket) return;
    this.#socket = undefined;
    this.#writer = undefined;
    this.failed = true;
    this.up = false;
    this.#deps.onDown();
    if (this.#stopped) return;
    this.#timer = this.#deps.timers.after(this.#nextBackoffMs(), () => this.start());
    this.#timer.unref();
  }

  #nextBackoffMs(): number {
    const meanMs = backoffMs(this.#retries++, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
    return meanMs * (0.5 + this.#deps.random.fraction());
  }

  #reportKeyRejection(): void {
    if (this.#keyRejected) return;
    this.#keyRejected = true;
    this.#deps.onKeyRejected?.();
  }

  /** Resets the current connection, then reconnects. */
  drop(): void {
    this.#tcp?.resetAndDestroy();
  }

  /** Closes the link permanently. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#socket?.terminate();
  }
}

/** The default `LinkFactory`. */
export const createWebSocketLink: LinkFactory = (deps) => new PeerLink(deps);
