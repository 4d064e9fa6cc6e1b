/**
 * One thread's HTTP and WebSocket server on node:http and `ws`. It does not listen, but serves the
 * sockets that it is given. Its WebSockets behave like those of uWebSockets.js, down to the close
 * codes: both drive the same `ServerThread`, and the same tests run against both.
 */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { WebSocket, WebSocketServer } from 'ws';
import { codeOf } from '../../../base/errors.js';
import { ignore } from '../../../base/ignore.js';
import { SlotTable } from '../../../base/slotTable.js';
import { exchangeKeyProofs } from '../../../cluster/transport/keyProofs.js';
import { maxUnreadBytes } from '../../../pipeline/sessions/limits.js';
import { CLOSE_GOING_AWAY, SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import { PEER_LINK_HEADER } from '../../../security/remoteEndpoint.js';
import type { TlsCredentials } from '../../../security/tlsFiles.js';
import { DirectSocket } from '../../../sockets/directSocket.js';
import { FrameFastPath } from '../../../sockets/frameFastPath.js';
import { MAX_HEADER_BYTES, readHeaders } from '../../http/exchange.js';
import { errorReply } from '../../http/replies.js';
import { NO_SUBPROTOCOL, offersSubprotocol } from '../../http/subprotocol.js';
import type { ServerThread } from '../../serverThread.js';
import type { Connection } from '../../websocket/connection.js';
import type { Initiator } from '../../websocket/handshake.js';
import type { SocketServer } from '../listener.js';
import { createServer } from '../nodeHttp.js';
import { PeerAcceptor } from '../peerAcceptor.js';
import { rejectUpgrade } from '../rejectUpgrade.js';
import { TlsAcceptor } from '../tlsAcceptor.js';
import { hasBody, NodeExchange, remoteEndpointOf } from './nodeExchange.js';
import { NodeSocket } from './nodeSocket.js';
import { PackedRequest } from './packedRequest.js';
import { watchReceiver } from './receiverMemory.js';

/** Matches uWebSockets.js. */
const HEADERS_TIMEOUT_MS = 10_000;
const TIMEOUT_CHECK_INTERVAL_MS = 2000;
/** A connection with more outstanding HTTP requests than this is closed. */
const MAX_PIPELINED_REQUESTS = 1000;
/**
 * Node 26 consumes the body of an upgrade request, so the request cannot be replayed, and node:http
 * itself must ignore the offer. Replaying is preferred, because node:http then drops the requests
 * that are pipelined behind the offer.
 */
const UPGRADE_CONSUMES_BODY = Number.parseInt(process.versions.node, 10) > 24;

export class NodeServer implements SocketServer {
  readonly #thread: ServerThread;
  readonly #server: Server<typeof PackedRequest>;
  readonly #sockets: WebSocketServer;
  readonly #guard: (work: () => void) => void;
  readonly #maxPayloadBytes: number;
  readonly #open = new SlotTable<Socket>();
  /** Per connection, the responses that are not yet fully sent, in request order. */
  readonly #pending = new WeakMap<Socket, ServerResponse[]>();
  /** Absent without cluster keys. */
  readonly #peers: PeerAcceptor | undefined;
  #tls: TlsAcceptor | undefined;
  /**
   * Requests run together at the end of the tick. But node:http drops the replies to a client that
   * ends its side, so they cannot wait then, and pipelined ones cannot take a tick each.
   */
  readonly #flush = (): void => this.#thread.pipeline.flush();

  constructor(thread: ServerThread, tls?: TlsCredentials) {
    if (tls !== undefined) this.replaceTls(tls);
    this.#thread = thread;
    this.#guard = (work) => thread.guard(work);
    this.#maxPayloadBytes = thread.limits.maxFrameBytes;
    this.#sockets = new WebSocketServer({
      noServer: true,
      maxPayload: this.#maxPayloadBytes,
      perMessageDeflate: false,
      clientTracking: false,
      handleProtocols: () => SUBPROTOCOL,
    });
    this.#sockets.on('wsClientError', ({ message }, stream) => {
      const version = ['sec-websocket-version', '13'] as const;
      rejectUpgrade(stream, errorReply(400, 'BAD_REQUEST', message, [version]));
    });
    const options = {
      IncomingMessage: PackedRequest,
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: HEADERS_TIMEOUT_MS,
      keepAliveTimeout: thread.limits.httpIdleTimeoutMs,
      connectionsCheckingInterval: TIMEOUT_CHECK_INTERVAL_MS,
      shouldUpgradeCallback: (request: IncomingMessage) =>
        !UPGRADE_CONSUMES_BODY || !hasBody(request) || isWebSocketUpgrade(request),
    };
    this.#server = createServer(options);
    // node:http enforces its timeouts only after this event.
    this.#server.emit('listening');
    this.#server.on('request', (request, response) => this.#onRequest(request, response));
    this.#server.on('upgrade', (request: IncomingMessage, stream: Duplex, head: Buffer) => {
      const upgrade = (): void => this.#guard(() => this.#onUpgrade(request, stream, head));
      const last = this.#pending.get(request.socket)?.at(-1);
      if (last === undefined) return upgrade();
      // Earlier replies still need the socket, whose errors node:http no longer handles.
      stream.off('error', ignore).on('error', ignore);
      last.once('close', () => stream.writable && upgrade());
    });
    const { clusterKeys: keys, timers, access } = thread;
    this.#peers =
      keys &&
      new PeerAcceptor({
        keys,
        timers,
        timeoutMs: HEADERS_TIMEOUT_MS,
        servePeer: (socket) => this.#server.emit('connection', socket),
        serveClient: (socket) => this.#serveClient(socket),
        onRefused: (address) => access?.refusePeer(address),
      });
  }

  /** Serves a newly accepted socket, or closes it if the node has too many. */
  serve(socket: Socket): void {
    const { reserve } = this.#thread;
    if (!reserve.addSocket(() => socket.remoteAddress ?? '')) {
      reserve.removeSocket();
      socket.destroy();
      return;
    }
    const slot = this.#open.add(socket);
    socket.once('close', () => {
      this.#open.delete(slot);
      reserve.removeSocket();
    });
    if (this.#peers === undefined) this.#serveClient(socket);
    else this.#peers.accept(socket);
  }

  #serveClient(socket: Socket): void {
    if (this.#tls === undefined) this.#server.emit('connection', socket.resume());
    else this.#tls.accept(socket);
  }

  adopt(descriptor: number): void {
    this.serve(new DirectSocket(descriptor));
  }

  replaceTls(tls: TlsCredentials): void {
    const serve = (socket: Socket): void => void this.#server.emit('connection', socket);
    this.#tls = new TlsAcceptor(tls, HEADERS_TIMEOUT_MS, serve);
  }

  /**
   * Handles a request only after the previous reply on its connection has been sent. Otherwise
   * node:http would buffer every reply for a client that pipelines requests and never reads.
   */
  #onRequest(request: PackedRequest, response: ServerResponse): void {
    const { socket } = request;
    const pending = this.#pending.get(socket) ?? this.#onFirstRequest(socket);
    const last = pending.at(-1);
    request.memory = this.#thread.pipeline.memory;
    pending.push(response);
    response.on('close', () => pending.shift());
    const handle = (): void => {
      const exchange = new NodeExchange(request, response, this.#thread);
      request.reader = exchange;
      this.#thread.router.handle(exchange);
    };
    if (pending.length > MAX_PIPELINED_REQUESTS) socket.destroy();
    else if (last === undefined) this.#guard(handle);
    else {
      // Skip the request if the connection closed meanwhile.
      last.once('close', () => {
        if (socket.destroyed) return;
        this.#guard(handle);
        this.#flush();
        request.on('end', this.#flush);
      });
    }
  }

  #onFirstRequest(socket: Socket): ServerResponse[] {
    const pending: ServerResponse[] = [];
    this.#pending.set(socket, pending);
    socket.prependListener('end', this.#flush);
    return pending;
  }

  #onUpgrade(request: IncomingMessage, stream: Duplex, head: Buffer): void {
    const { headers } = request;
    if (!isWebSocketUpgrade(request)) {
      this.#ignoreUpgrade(request, stream, head);
      return;
    }
    const hasKey = this.#peers?.keyOf(request.socket) !== undefined;
    const isPeerLink = hasKey || (this.#thread.hasKeylessPeers && PEER_LINK_HEADER in headers);
    const admission = this.#thread.admit(
      { headers: readHeaders(headers), remoteEndpoint: () => remoteEndpointOf(request) },
      isPeerLink,
    );
    if ('reply' in admission) {
      rejectUpgrade(stream, admission.reply);
    } else if (!offersSubprotocol(headers['sec-websocket-protocol'] ?? '')) {
      rejectUpgrade(stream, NO_SUBPROTOCOL);
    } else {
      this.#sockets.handleUpgrade(request, stream as Socket, head, (socket) => {
        this.#guard(() => this.#onOpen(socket, stream as Socket, admission.initiator, isPeerLink));
      });
    }
  }

  /**
   * Some clients offer an h2c upgrade on every request and continue with HTTP/1.1 if it is ignored.
   * node:http has already detached the socket, so it is handed back as a new connection, with the
   * request replayed without its `upgrade` header.
   */
  #ignoreUpgrade(request: IncomingMessage, stream: Duplex, head: Buffer): void {
    const { method, url, httpVersion, rawHeaders } = request;
    const lines = [`${method} ${url} HTTP/${httpVersion}`];
    for (let at = 0; at < rawHeaders.length; at += 2) {
      const name = rawHeaders[at] ?? '';
      if (name.toLowerCase() !== 'upgrade') lines.push(`${name}: ${rawHeaders[at + 1]}`);
    }
    stream.unshift(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]));
    this.#server.emit('connection', stream);
  }

  #onOpen(socket: WebSocket, stream: Socket, initiator: Initiator, isPeerLink: boolean): void {
    const guard = this.#guard;
    const thread = this.#thread;
    // The 'close' event follows any error, but an 'error' without a listener would be thrown.
    socket.on('error', (error) => {
      if (codeOf(error) === 'WS_ERR_UNSUPPORTED_MESSAGE_LENGTH') thread.count('closedTooBig');
    });
    const maxBuffered = maxUnreadBytes(thread.limits);
    const adapter = new NodeSocket(socket, stream, thread.timers, maxBuffered);
    const connection = thread.open(adapter, initiator, isPeerLink);
    if (connection === undefined) return;
    stream.on('drain', () => guard(() => connection.onDrain()));
    socket.on('pong', (payload) => guard(() => connection.receivePong(payload)));
    socket.on('message', (data: Buffer, isBinary) => {
      // The pipeline keeps frames with `slice`. That of a Buffer would retain the whole read.
      const bytes = new Uint8Array(data.buffer, data.byteOffset, data.length);
      guard(() => (isBinary ? connection.receive(bytes) : connection.receiveText()));
    });
    socket.on('close', () => guard(() => connection.onClose()));
    const key = this.#peers?.keyOf(stream);
    if (key !== undefined && thread.clusterKeys !== undefined) {
      connection.hasClusterKey = true;
      const link = { socket, stream: stream as TLSSocket, role: 'responder', key } as const;
      exchangeKeyProofs(link, thread.clusterKeys, () => connection.end(CLOSE_GOING_AWAY));
    }
    const onBuffered = (bytes: number): void => connection.memory?.onBuffered(bytes);
    const receiver = watchReceiver(socket, stream, this.#maxPayloadBytes, onBuffered);
    // Bytes that came with the upgrade request are already queued for `ws`, and may end mid-frame.
    const isDirect = stream instanceof DirectSocket && stream.readableLength === 0;
    const frames = isDirect ? this.#readDirectly(socket, stream, connection) : undefined;
    adapter.getUnfinishedBytes = () => receiver.memoryBytes + (frames?.memoryBytes ?? 0);
  }

  #readDirectly(socket: WebSocket, stream: DirectSocket, connection: Connection): FrameFastPath {
    const onMessage = (payload: Uint8Array): void => {
      // `ws` may have closed the connection earlier in this read, after too many pings.
      if (socket.readyState === WebSocket.OPEN) connection.receive(payload);
    };
    // `ws` parses these before `emit` returns, so all messages stay in order.
    const onOtherBytes = (bytes: Uint8Array): void => void stream.emit('data', Buffer.from(bytes));
    const frames = new FrameFastPath({ onMessage, onOtherBytes }, this.#maxPayloadBytes);
    stream.reader = (buffer, length) => {
      const bytes = buffer.subarray(0, length);
      try {
        const before = frames.memoryBytes;
        frames.read(bytes);
        if (frames.memoryBytes > before) connection.memory?.onBuffered(frames.memoryBytes - before);
      } catch (error) {
        this.#thread.fail(error);
      }
    };
    return frames;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#open) socket.destroy();
  }
}

function isWebSocketUpgrade({ url = '', headers }: IncomingMessage): boolean {
  return url.split('?', 1)[0] === SOCKET_PATH && headers.upgrade?.toLowerCase() === 'websocket';
}
