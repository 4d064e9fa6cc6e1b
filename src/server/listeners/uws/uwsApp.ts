/** A uWebSockets.js app that serves WebSockets, and no other HTTP request. */
import type { Limits } from '../../../pipeline/sessions/limits.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import { PEER_LINK_HEADER, type RemoteEndpoint } from '../../../security/remoteEndpoint.js';
import type { TlsCredentials } from '../../../security/tlsFiles.js';
import { type Reply, readHeaders } from '../../http/exchange.js';
import { errorReply } from '../../http/replies.js';
import { NO_SUBPROTOCOL, offersSubprotocol } from '../../http/subprotocol.js';
import type { ServerThread } from '../../serverThread.js';
import { statusLine } from '../rejectUpgrade.js';
import type {
  UserData,
  UwsApp,
  UwsBehavior,
  UwsBinding,
  UwsRequest,
  UwsResponse,
} from './binding.js';
import { NativeSocket, type SocketBuffers } from './nativeSocket.js';
import { createSslApp } from './sslApp.js';

export interface AppDeps {
  readonly binding: UwsBinding;
  readonly thread: ServerThread;
  readonly buffers: SocketBuffers;
}

/**
 * uWebSockets.js drops a connection without a close code if a message exceeds its limit. Its limit
 * is set to twice ours, so that `Connection` rejects the message and can send a code.
 */
const PAYLOAD_FACTOR = 2;

/** The range of idle timeouts that uWebSockets.js accepts. */
const MIN_IDLE_S = 8;
const MAX_IDLE_S = 960;

const NOT_AN_UPGRADE = errorReply(
  400,
  'BAD_REQUEST',
  `this connection was opened for a WebSocket; upgrade it at ${SOCKET_PATH}`,
);

/** `getHeader` returns only the first of several headers, which is the one that a client chose. */
function forwardedForOf(request: UwsRequest): string {
  const values: string[] = [];
  request.forEach((name, value) => {
    if (name === 'x-forwarded-for') values.push(value);
  });
  return values.join(',');
}

function addressOf(response: UwsResponse): string {
  return Buffer.from(response.getRemoteAddressAsText()).toString();
}

export function remoteEndpointOf(response: UwsResponse, request: UwsRequest): RemoteEndpoint {
  return {
    address: addressOf(response),
    certificate: response.getX509Certificate?.() ?? '',
    forwardedFor: () => forwardedForOf(request),
  };
}

/** Replies, and closes the connection. */
function reject(response: UwsResponse, { status, headers, body }: Reply): void {
  response.writeStatus(statusLine(status));
  for (const [name, value] of headers) response.writeHeader(name, value);
  response.end(body, true);
}

function upgrade(
  thread: ServerThread,
  response: UwsResponse,
  request: UwsRequest,
  context: unknown,
): void {
  const head = {
    headers: readHeaders(new Proxy({}, { get: (_, name: string) => request.getHeader(name) })),
    remoteEndpoint: () => remoteEndpointOf(response, request),
  };
  const isPeerLink = thread.hasKeylessPeers && request.getHeader(PEER_LINK_HEADER) !== '';
  const admission = thread.admit(head, isPeerLink);
  if ('reply' in admission) reject(response, admission.reply);
  else if (offersSubprotocol(request.getHeader('sec-websocket-protocol'))) {
    const userData = { adapter: undefined, initiator: admission.initiator, isPeerLink };
    response.upgrade(userData, request.getHeader('sec-websocket-key'), SUBPROTOCOL, '', context);
  } else reject(response, NO_SUBPROTOCOL);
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
function createBehavior({ binding, thread, buffers }: AppDeps): UwsBehavior {
  const { maxFrameBytes } = thread.limits;
  return {
    compression: binding.DISABLED,
    maxPayloadLength: Math.min(2 ** 32 - 1, maxFrameBytes * PAYLOAD_FACTOR),
    maxBackpressure: buffers.maxBufferedBytes,
    closeOnBackpressureLimit: false,
    idleTimeout: idleSeconds(thread.limits),
    // `Timeouts` pings sooner, unless the frame timeout exceeds the maximum idle timeout.
    sendPingsAutomatically: true,
    upgrade: (response, request, context) =>
      thread.guard(() => upgrade(thread, response, request, context)),
    open: (socket) =>
      thread.guard(() => {
        const adapter = new NativeSocket(socket, buffers);
        socket.adapter = adapter;
        adapter.connection = thread.open(adapter, socket.initiator, socket.isPeerLink);
      }),
    message: (socket, message, isBinary) => receive(thread, socket, message, isBinary),
    drain: (socket) => thread.guard(() => socket.adapter?.onDrain()),
    pong: (socket, payload) =>
      thread.guard(() => socket.adapter?.connection?.receivePong(new Uint8Array(payload))),
    close: (socket) => {
      thread.reserve.removeSocket();
      thread.guard(() => socket.adapter?.onClose());
    },
  };
}

/** The hot path: no closure, and no allocation except the view needed for copying. */
function receive(
  thread: ServerThread,
  socket: UserData,
  message: ArrayBuffer,
  isBinary: boolean,
): void {
  try {
    socket.adapter?.receive(new Uint8Array(message), isBinary);
  } catch (error) {
    thread.fail(error);
  }
}

/** Throws `InputError` if `tls` cannot be used. */
export function createApp(deps: AppDeps, tls?: TlsCredentials): UwsApp {
  const { binding, thread } = deps;
  const count = (response: UwsResponse, change: number): void => {
    if (change < 0) thread.reserve.removeSocket();
    else {
      const address = addressOf(response);
      // Without an address, no firewall rule could match the client.
      if (!thread.reserve.addSocket(() => address) || address === '') response.close();
    }
  };
  return (tls === undefined ? binding.App() : createSslApp(binding, tls))
    .filter(count)
    .ws(SOCKET_PATH, createBehavior(deps))
    .any('/*', (response) => reject(response, NOT_AN_UPGRADE));
}
