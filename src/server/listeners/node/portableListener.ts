/**
 * The listener for platforms without a binary of uWebSockets.js: Node's own HTTP server and the
 * package `ws`, on the main thread. Slower, but with the same behaviour to the last close code:
 * both drive the same stations, and the same tests run over both.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { SEAL_BYTES } from '../../../cluster/transport/sealWire.js';
import { mostUnreadBytes } from '../../../pipeline/limits.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import type { Reply } from '../../http/exchange.js';
import { BAD_ORIGIN } from '../../http/origin.js';
import { statusLine } from '../../http/replies.js';
import type { Station } from '../../station.js';
import { NO_SUBPROTOCOL, offersOurs } from '../../websocket/subprotocol.js';
import type { Listener } from '../listener.js';
import { listenOn } from '../listenOn.js';
import { PortableExchange } from './portableExchange.js';
import { PortableWire } from './portableWire.js';

const MAX_HEADER_BYTES = 16 * 1024;
/** How long the head of a request may take, as in uWebSockets.js. */
const HEADERS_TIMEOUT_MS = 10_000;
const CHECK_MS = 2000;
/** Requests of one connection that may be there at a time; beyond it, the connection ends. */
const MAX_UNREAD = 1000;

/** Listens with Node's own sockets; see the top of this file. */
export class PortableListener implements Listener {
  readonly kind = 'portable';
  readonly #station: Station;
  readonly #server: Server;
  readonly #sockets: WebSocketServer;
  readonly #guard: (work: () => void) => void;
  /** Sockets that have left HTTP behind: the server does not know them any more. */
  readonly #upgraded = new Set<Duplex>();
  /** The answers to each connection that it has not read to their end, and those to come. */
  readonly #unread = new WeakMap<Socket, ServerResponse[]>();
  #port = 0;

  private constructor(station: Station) {
    this.#station = station;
    this.#guard = (work) => station.guard(work);
    this.#sockets = new WebSocketServer({
      noServer: true,
      maxPayload: station.limits.maxFrameBytes + SEAL_BYTES,
      perMessageDeflate: false,
      clientTracking: false,
      handleProtocols: () => SUBPROTOCOL,
    });
    this.#server = createServer({
      maxHeaderSize: MAX_HEADER_BYTES,
      headersTimeout: HEADERS_TIMEOUT_MS,
      connectionsCheckingInterval: CHECK_MS,
      noDelay: true,
    });
    this.#server.maxConnections = station.limits.maxSockets;
    this.#server.on('request', (request, response) => this.#request(request, response));
    this.#server.on('upgrade', (request: IncomingMessage, stream: Duplex, head: Buffer) => {
      this.#guard(() => this.#upgrade(request, stream, head));
    });
  }

  /** Listens; `station` serves everything. */
  static async open(station: Station, host: string, port: number): Promise<PortableListener> {
    const listener = new PortableListener(station);
    const taken = 'the port is taken';
    listener.#port = await listenOn(listener.#server, { host, port, taken });
    return listener;
  }

  get port(): number {
    return this.#port;
  }

  /**
   * Handles a request when the one before it on the same connection is answered, and the answer
   * read: Node would keep all answers to who asks a thousand times and does not read.
   */
  #request(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const unread = this.#unread.get(socket) ?? [];
    this.#unread.set(socket, unread);
    const last = unread.at(-1);
    unread.push(response);
    response.once('close', () => unread.shift());
    const handle = (): void => {
      const exchange = new PortableExchange(request, response, this.#station);
      this.#station.door.handle(exchange);
    };
    if (unread.length > MAX_UNREAD) socket.destroy();
    else if (last === undefined) this.#guard(handle);
    else {
      // On a connection that is gone, an answer would never be read.
      last.once('close', () => {
        if (!socket.destroyed) this.#guard(handle);
      });
    }
  }

  #upgrade(request: IncomingMessage, stream: Duplex, head: Buffer): void {
    const { headers } = request;
    const path = (request.url ?? '').split('?', 1)[0];
    if (path !== SOCKET_PATH || headers.upgrade?.toLowerCase() !== 'websocket') {
      this.#stay(request, stream, head);
    } else if (!this.#station.admitsOrigin(headers.origin ?? '')) {
      refuse(stream, BAD_ORIGIN);
    } else if (!offersOurs(headers['sec-websocket-protocol'] ?? '')) {
      refuse(stream, NO_SUBPROTOCOL);
    } else {
      this.#sockets.handleUpgrade(request, stream as Socket, head, (socket) => {
        this.#guard(() => this.#opened(socket, stream));
      });
    }
  }

  /**
   * Some clients offer HTTP/2 with each request, and go on as they are if that is ignored. Node has
   * let go of the connection, so it gets it anew, with a request that offers nothing.
   */
  #stay(request: IncomingMessage, stream: Duplex, head: Buffer): void {
    const { method, url, httpVersion, rawHeaders } = request;
    const lines = [`${method} ${url} HTTP/${httpVersion}`];
    for (let at = 0; at < rawHeaders.length; at += 2) {
      const name = rawHeaders[at] ?? '';
      if (name.toLowerCase() !== 'upgrade') lines.push(`${name}: ${rawHeaders[at + 1]}`);
    }
    stream.unshift(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]));
    this.#server.emit('connection', stream);
  }

  #opened(socket: WebSocket, stream: Duplex): void {
    const guard = this.#guard;
    const station = this.#station;
    // What is wrong with a socket is told by its close; without a listener it would be thrown.
    socket.on('error', () => {});
    this.#upgraded.add(stream);
    stream.on('close', () => this.#upgraded.delete(stream));
    const mostUnread = mostUnreadBytes(station.limits);
    const wire = new PortableWire(socket, stream, station.timers, mostUnread);
    const conversation = station.open(wire);
    if (conversation === undefined) return;
    stream.on('drain', () => guard(() => conversation.drained()));
    socket.on('pong', () => {
      conversation.heard = true;
    });
    socket.on('message', (data: Buffer, isBinary) => {
      guard(() => (isBinary ? conversation.receive(data) : conversation.receiveText()));
    });
    socket.on('close', () => guard(() => station.close(conversation)));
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

/** Answers an upgrade that is not wanted. */
function refuse(stream: Duplex, { status, headers, body }: Reply): void {
  const head = [
    `HTTP/1.1 ${statusLine(status)}`,
    'connection: close',
    ...headers.map(([name, value]) => `${name}: ${value}`),
    `content-length: ${Buffer.byteLength(body)}`,
  ];
  stream.on('error', () => stream.destroy());
  // Nobody reads it any more, so nobody would notice its end.
  stream.end(`${head.join('\r\n')}\r\n\r\n${body}`, () => stream.destroy());
}
