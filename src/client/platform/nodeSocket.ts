/**
 * Adapts the `ws` package to the client's `Socket` interface. In Node, `#ws` is a build of it as an
 * ES module (`scripts/buildBundle.mjs`). Bun and Deno import the package itself.
 */

import type { TcpNetConnectOpts, Socket as TcpSocket } from 'node:net';
import { WebSocket } from '#ws';
import { messageOf } from '../../base/errors.js';
import { tryParseJson } from '../../base/json.js';
import { systemRandom } from '../../base/random.js';
import { isBytes } from '../../protocol/bytes.js';
import { readProblem } from '../../protocol/http/problem.js';
import { ALPN_PROTOCOLS, SUBPROTOCOL } from '../../protocol/wire.js';
import {
  connectDirectly,
  descriptorOf,
  type ReadingSocket,
  writeStart,
} from '../../sockets/directSocket.js';
import { FRAGMENT_BYTES, readMessages } from '../../sockets/frameFastPath.js';
import { FrameMasker, fragmentedFrames } from '../../sockets/frameMasker.js';
import { limitTlsRecords } from '../../sockets/tlsRecords.js';
import { CLOSE_ABNORMAL } from '../connection/handshake.js';
import type { Socket, SocketEvents, SocketFactory } from '../connection/socket.js';
import type { TlsOptions, TlsProvider } from '../options.js';
import { requireNameCheck, toConnectionOptions } from './nodeTls.js';

/** A node's message is at most 1 MiB or one response; this guards against other servers. */
const MAX_MESSAGE_BYTES = 2 ** 30;
/**
 * A larger message is sent in fragments, because uWebSockets.js does not show a node that a frame
 * is still arriving. Unsolicited pongs between the fragments do.
 */
const MAX_WHOLE_BYTES = 2 * FRAGMENT_BYTES;
const { OPEN } = WebSocket;
/** Other runtimes replace `ws`, or the sockets that it uses. */
const IS_NODE = !('bun' in process.versions || 'deno' in process.versions);

/** Opens sockets with `ws`. Throws `InvalidArgumentError` if `tls` is invalid. */
export function nodeSockets(tls: TlsOptions | TlsProvider | undefined): SocketFactory {
  if (typeof tls === 'function') return (url, events) => openWithProvider(url, events, tls);
  const options = tls === undefined ? {} : toConnectionOptions(tls);
  return (url, events) => openSocket(url, events, options);
}

/** A failure of `provide` is a failed attempt, so the function is asked again for the next. */
function openWithProvider(url: string, events: SocketEvents, provide: TlsProvider): Socket {
  let socket: Socket | undefined;
  let isTerminated = false;
  const open = async (): Promise<void> => {
    const options = toConnectionOptions(await provide());
    if (!isTerminated) socket = openSocket(url, events, options);
  };
  open().catch((cause) => {
    const error = new Error(`the tls function failed: ${messageOf(cause)}`, { cause });
    events.onClose(CLOSE_ABNORMAL, '', error);
  });
  return {
    hidesProgress: !IS_NODE,
    get open() {
      return socket?.open === true;
    },
    send: (message) => socket?.send(message),
    get bufferedBytes() {
      return socket?.bufferedBytes ?? 0;
    },
    sendHeartbeat: () => socket?.sendHeartbeat?.(),
    close: (code, reason) => socket?.close(code, reason),
    terminate: () => {
      isTerminated = true;
      socket?.terminate();
    },
  };
}

function openSocket(url: string, events: SocketEvents, tls: object): Socket {
  requireNameCheck(url);
  let cause: unknown;
  let stream: ReadingSocket | undefined;
  // The options of the HTTP request have a `path`, which would name a Unix socket.
  const createConnection = (options: unknown): ReadingSocket => {
    const { host, port } = options as TcpNetConnectOpts;
    stream = connectDirectly(host, port);
    return stream;
  };
  const socket = new WebSocket(url, [SUBPROTOCOL], {
    ...tls,
    ...(IS_NODE && url.startsWith('ws:') && { createConnection }),
    ...(IS_NODE && { ALPNProtocols: ALPN_PROTOCOLS }),
    perMessageDeflate: false,
    maxPayload: MAX_MESSAGE_BYTES,
  });
  socket.on('open', () => {
    if (stream !== undefined)
      readMessages(stream, MAX_MESSAGE_BYTES, events.onMessage, events.onProgress);
    events.onOpen();
  });
  socket.on('message', (data, isBinary) => {
    if (!isBinary || !isBytes(data)) return events.onProtocolError('a text message');
    events.onMessage(new Uint8Array(data.buffer, data.byteOffset, data.byteLength));
  });
  socket.on('error', (error) => {
    // Bun 1.3 passes the event, which shows its message in no other way.
    cause ??= IS_NODE || error instanceof Error ? error : new Error((error as Error).message);
  });
  if (IS_NODE) {
    // These are the bytes that go through `ws`: all with TLS, and otherwise pings and pongs.
    socket.once('upgrade', (response) =>
      socket.once('open', () => response.socket.on('data', events.onProgress)),
    );
    socket.on('unexpected-response', (_, response) => {
      // A node says why it refuses, for example while it starts, in a body of one short chunk.
      const refuse = (body?: Buffer): void => {
        const detail = readProblem(tryParseJson(String(body)))?.detail;
        cause ??= new Error(detail ?? `the server responded with HTTP ${response.statusCode}`);
        socket.terminate();
      };
      response.once('data', refuse).once('close', refuse);
    });
  }
  socket.on('close', (code, reason) => events.onClose(code, reason.toString(), cause));
  return new NodeSocket(socket);
}

/** A class, because V8 is slow to read the accessors of a literal, and every call reads `open`. */
class NodeSocket implements Socket {
  readonly hidesProgress = !IS_NODE;
  readonly #socket: WebSocket;
  /** The connection beneath it. Without compression, `ws` queues nothing to be overtaken. */
  #stream: TcpSocket | undefined;
  readonly #masker = new FrameMasker();

  constructor(socket: WebSocket) {
    this.#socket = socket;
    if (!IS_NODE) return;
    socket.once('upgrade', (response) => {
      this.#stream = response.socket;
      limitTlsRecords(response.socket);
    });
  }

  get open(): boolean {
    return this.#socket.readyState === OPEN;
  }

  send(message: Uint8Array): void {
    const stream = this.#stream;
    if (stream === undefined || !this.open) {
      this.#socket.send(message);
      return;
    }
    const frames =
      message.length > MAX_WHOLE_BYTES
        ? fragmentedFrames(message, systemRandom)
        : this.#masker.frame(message, systemRandom);
    writeStart(stream, descriptorOf(stream), frames, frames.length);
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedAmount;
  }

  sendHeartbeat(): void {
    if (IS_NODE && this.open) this.#socket.pong();
  }

  close(code: number, reason: string): void {
    this.#socket.close(code, reason);
  }

  terminate(): void {
    this.#socket.terminate();
  }
}
