/**
 * The fallback listener for platforms without a uWebSockets.js binary: node:http and `ws`, on the
 * main thread. It is slower but behaves identically, down to the close codes: both listeners drive
 * the same `ServerThread`, and the same tests run against both.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { AUTH_TAG_BYTES } from '../../../cluster/transport/handshakeCodec.js';
import { maxUnreadBytes } from '../../../pipeline/limits.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import type { Reply } from '../../http/exchange.js';
import { BAD_ORIGIN } from '../../http/origin.js';
import { statusLine } from '../../http/replies.js';
import { NO_SUBPROTOCOL, offersSubprotocol } from '../../http/subprotocol.js';
import type { ServerThread } from '../../serverThread.js';
import type { Listener } from '../listener.js';
import { listenOn } from '../listenOn.js';
import { NodeExchange } from './nodeExchange.js';
import { NodeSocket } from './nodeSocket.js';

const MAX_HEADER_BYTES = 16 * 1024;
/** Matches uWebSockets.js. */
const HEADERS_TIMEOUT_MS = 10_000;
const TIMEOUT_CHECK_INTERVAL_MS = 2000;
/** A connection with more outstanding HTTP requests than this is closed. */
const MAX_PIPELINED_REQUESTS = 1000;

export class NodeListener implements Listener {
  readonly kind = 'portable';
  readonly #thread: ServerThread;
  readonly #server: Server;
  readonly #sockets: WebSocketServer;
  readonly #guard: (work: () => void) => void;
  /** Upgraded sockets, which the HTTP server no longer tracks. */
  readonly #upgraded = new Set<Duplex>();
  /** Per connection, the responses that are not yet fully sent, in request order. */
  readonly #pending = new WeakMap<Socket, ServerResponse[]>();
  #port = 0;

  private constructor(thread: ServerThread) {
    this.#thread = thread;
    this.#guard = (work) => thread.guard(work);
    this.#sockets = new WebSocketServer({
      noServer: true,
      maxPayload: thread.limits.maxFrameBytes + AUTH_TAG_BYTES,
      perMessageDeflate: false,
      clientTracking: false,
      handleProtocols: () => SUBPROTOCOL,
    });
    this.#server = createServer({
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: HEADERS_TIMEOUT_MS,
      connectionsCheckingInterval: TIMEOUT_CHECK_INTERVAL_MS,
      noDelay: true,
    });
    this.#server.maxConnections = thread.limits.maxSockets;
    this.#server.on('request', (request, response) => this.#onRequest(request, response));
    this.#server.on('upgrade', (request: IncomingMessage, stream: Duplex, head: Buffer) => {
      this.#guard(() => this.#onUpgrade(request, stream, head));
    });
  }

  static async open(thread: ServerThread, host: string, port: number): Promise<NodeListener> {
    const listener = new NodeListener(thread);
    const inUseMessage = 'the port is in use';
    listener.#port = await listenOn(listener.#server, { host, port, inUseMessage });
    return listener;
  }

  get port(): number {
    return this.#port;
  }

  /**
   * Handles a request only after the previous reply on its connection has been sent. Otherwise
   * node:http would buffer every reply for a client that pipelines requests and never reads.
   */
  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const pending = this.#pending.get(socket) ?? [];
    this.#pending.set(socket, pending);
    const last = pending.at(-1);
    pending.push(response);
    response.once('close', () => pending.shift());
    const handle = (): void => {
      const exchange = new NodeExchange(request, response, this.#thread);
      this.#thread.router.handle(exchange);
    };
    if (pending.length > MAX_PIPELINED_REQUESTS) socket.destroy();
    else if (last === undefined) this.#guard(handle);
    else {
      // Skip the request if the connection closed meanwhile.
      last.once('close', () => {
        if (!socket.destroyed) this.#guard(handle);
      });
    }
  }

  #onUpgrade(request: IncomingMessage, stream: Duplex, head: Buffer): void {
    const { headers } = request;
    const path = (request.url ?? '').split('?', 1)[0];
    if (path !== SOCKET_PATH || headers.upgrade?.toLowerCase() !== 'websocket') {
      this.#ignoreUpgrade(request, stream, head);
    } else if (!this.#thread.allowsOrigin(headers.origin ?? '')) {
      rejectUpgrade(stream, BAD_ORIGIN);
    } else if (!offersSubprotocol(headers['sec-websocket-protocol'] ?? '')) {
      rejectUpgrade(stream, NO_SUBPROTOCOL);
    } else {
      this.#sockets.handleUpgrade(request, stream as Socket, head, (socket) => {
        this.#guard(() => this.#onOpen(socket, stream));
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

  #onOpen(socket: WebSocket, stream: Duplex): void {
    const guard = this.#guard;
    const thread = this.#thread;
    // The 'close' event follows any error, but an 'error' without a listener would be thrown.
    socket.on('error', () => {});
    this.#upgraded.add(stream);
    stream.on('close', () => this.#upgraded.delete(stream));
    const maxBuffered = maxUnreadBytes(thread.limits);
    const adapter = new NodeSocket(socket, stream, thread.timers, maxBuffered);
    const connection = thread.open(adapter);
    if (connection === undefined) return;
    stream.on('drain', () => guard(() => connection.onDrain()));
    socket.on('pong', () => {
      connection.active = true;
    });
    socket.on('message', (data: Buffer, isBinary) => {
      guard(() => (isBinary ? connection.receive(data) : connection.receiveText()));
    });
    socket.on('close', () => guard(() => thread.close(connection)));
  }

  stop(): void {
    this.#server.close();
    this.#server.closeIdleConnections();
  }

  close(): Promise<void> {
    return new Promise((resolve) => {
      this.#server.close(() => resolve());
      this.#server.closeAllConnections();
      for (const stream of this.#upgraded) stream.destroy();
    });
  }
}

/** Rejects an upgrade request with an HTTP reply. */
function rejectUpgrade(stream: Duplex, { status, headers, body }: Reply): void {
  const head = [
    `HTTP/1.1 ${statusLine(status)}`,
    'connection: close',
    ...headers.map(([name, value]) => `${name}: ${value}`),
    `content-length: ${Buffer.byteLength(body)}`,
  ];
  stream.on('error', () => stream.destroy());
  // The stream is no longer read, so the client's FIN would never be noticed.
  stream.end(`${head.join('\r\n')}\r\n\r\n${body}`, () => stream.destroy());
}
