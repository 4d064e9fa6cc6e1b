/**
 * One thread's uWebSockets.js app and its routes. Only the main thread's app listens; it hands
 * accepted sockets to the apps of the I/O threads. An HTTP request is handled by the thread that
 * has its socket, so every app serves every route.
 */

import { type Limits, maxUnreadBytes } from '../../../pipeline/limits.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import { PEER_LINK_HEADER } from '../../../security/remoteEndpoint.js';
import type { TlsCredentials } from '../../../security/tlsFiles.js';
import type { Reply } from '../../http/exchange.js';
import { NO_SUBPROTOCOL, offersSubprotocol } from '../../http/subprotocol.js';
import type { ServerThread } from '../../serverThread.js';
import type {
  UwsApp,
  UwsBehavior,
  UwsBinding,
  UwsRequest,
  UwsResponse,
  UwsSocket,
} from './binding.js';
import { createSslApp } from './sslApp.js';
import { addressOf, headersOf, remoteEndpointOf, UwsExchange } from './uwsExchange.js';

/**
 * uWebSockets.js drops a connection without a close code if a message exceeds its limit. Its limit
 * is set to twice ours, so that `Connection` rejects the message and can send a code.
 */
const PAYLOAD_FACTOR = 2;

/** The range of idle timeouts that uWebSockets.js accepts. */
const MIN_IDLE_S = 8;
const MAX_IDLE_S = 960;

function upgrade(
  thread: ServerThread,
  response: UwsResponse,
  request: UwsRequest,
  context: unknown,
): void {
  const head = {
    headers: headersOf(request),
    remoteEndpoint: () => remoteEndpointOf(response, request),
  };
  const claimsToBePeer = request.getHeader(PEER_LINK_HEADER) !== '';
  const admission = thread.admit(head, claimsToBePeer);
  const reject = (reply: Reply): void =>
    new UwsExchange(response, request, thread).respond({ ...reply, closesConnection: true });
  if ('reply' in admission) {
    reject(admission.reply);
    return;
  }
  if (!offersSubprotocol(request.getHeader('sec-websocket-protocol'))) {
    reject(NO_SUBPROTOCOL);
    return;
  }
  const key = request.getHeader('sec-websocket-key');
  response.upgrade(
    { connection: undefined, initiator: admission.initiator, claimsToBePeer },
    key,
    SUBPROTOCOL,
    '',
    context,
  );
}

/**
 * The idle timeout of uWebSockets.js, as a backstop. `Timeouts` fires sooner and sends a close
 * code, but does not track closing sockets. For those, uWebSockets.js waits this long for buffered
 * data to be read, and restarts the timer whenever some is.
 */
function idleSeconds({ frameTimeoutMs }: Limits): number {
  return Math.min(MAX_IDLE_S, Math.max(MIN_IDLE_S, Math.ceil((2 * frameTimeoutMs) / 1000)));
}

/** The handlers must not throw: an exception inside uWebSockets.js kills the process. */
function createBehavior(binding: UwsBinding, thread: ServerThread): UwsBehavior {
  const { maxFrameBytes } = thread.limits;
  return {
    compression: binding.DISABLED,
    maxPayloadLength: Math.min(2 ** 32 - 1, maxFrameBytes * PAYLOAD_FACTOR),
    maxBackpressure: maxUnreadBytes(thread.limits),
    closeOnBackpressureLimit: false,
    idleTimeout: idleSeconds(thread.limits),
    // `Timeouts` pings sooner, unless the frame timeout exceeds the maximum idle timeout.
    sendPingsAutomatically: true,
    upgrade: (response, request, context) =>
      thread.guard(() => upgrade(thread, response, request, context)),
    open: (socket) =>
      thread.guard(() => {
        socket.connection = thread.open(socket, socket.initiator, socket.claimsToBePeer);
      }),
    message: (socket, message, isBinary) => receive(thread, socket, message, isBinary),
    drain: (socket) => thread.guard(() => socket.connection?.onDrain()),
    pong: (socket) => {
      if (socket.connection !== undefined) socket.connection.active = true;
    },
    close: (socket) => {
      thread.reserve.removeSocket();
      thread.guard(() => onSocketClose(thread, socket));
    },
  };
}

/** The hot path: no closure, and no allocation except the view needed for copying. */
function receive(
  thread: ServerThread,
  socket: UwsSocket,
  message: ArrayBuffer,
  isBinary: boolean,
): void {
  const connection = socket.connection;
  if (connection === undefined) return;
  try {
    if (isBinary) connection.receive(new Uint8Array(message));
    else connection.receiveText();
  } catch (error) {
    thread.fail(error);
  }
}

function onSocketClose(thread: ServerThread, socket: UwsSocket): void {
  const connection = socket.connection;
  if (connection === undefined) return;
  socket.connection = undefined;
  thread.close(connection);
}

/**
 * The apps of one thread. An app cannot change its certificate, so each reload adds one, and the
 * earlier ones keep serving their open sockets.
 */
export class ThreadApps {
  readonly #binding: UwsBinding;
  readonly #thread: ServerThread;
  /** uWebSockets.js frees an app only with its thread, so there is no gain in closing one early. */
  readonly #apps: UwsApp[] = [];

  constructor(binding: UwsBinding, thread: ServerThread) {
    this.#binding = binding;
    this.#thread = thread;
  }

  /** Throws `InputError` if `tls` cannot be used. */
  create(tls: TlsCredentials | undefined): UwsApp {
    const [binding, thread] = [this.#binding, this.#thread];
    const app = tls === undefined ? binding.App() : createSslApp(binding, tls);
    this.#apps.push(app);
    const behavior = createBehavior(binding, thread);
    const count = (response: UwsResponse, change: number): void => {
      if (change < 0) thread.reserve.removeSocket();
      else if (!thread.reserve.addSocket(() => addressOf(response))) response.close();
    };
    return app
      .filter(count)
      .ws(SOCKET_PATH, behavior)
      .any('/*', (response, request) => {
        thread.guard(() => thread.router.handle(new UwsExchange(response, request, thread)));
      });
  }

  /** Closes all their sockets. */
  close(): void {
    for (const app of this.#apps) app.close();
  }
}
