/**
 * A uWebSockets.js app that serves WebSockets, and no other HTTP request.
 *
 * `HiddenInput` needs the descriptor of each WebSocket, which uWebSockets.js does not report. So
 * the descriptor is kept under a name that is known both before the handshake and at its end: the
 * WebSocket key or, since TLS hides that, the client's address. One socket at a time has a name.
 */
import type { Limits } from '../../../pipeline/sessions/limits.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import { PEER_LINK_HEADER, type RemoteEndpoint } from '../../../security/remoteEndpoint.js';
import type { TlsCredentials } from '../../../security/tlsFiles.js';
import { type Reply, readHeaders } from '../../http/exchange.js';
import { errorReply } from '../../http/replies.js';
import { NO_SUBPROTOCOL, offersSubprotocol } from '../../http/subprotocol.js';
import type { ServerThread } from '../../serverThread.js';
import { webSocketKeyOf } from '../firstBytes.js';
import { statusLine } from '../rejectUpgrade.js';
import type {
  UserData,
  UwsBehavior,
  UwsBinding,
  UwsRequest,
  UwsResponse,
  UwsSocket,
} from './binding.js';
import { HiddenInput, type InputSampler } from './hiddenInput.js';
import { NativeSocket, type SocketBuffers } from './nativeSocket.js';
import type { SocketCalls } from './socketCalls.js';
import { createSslApp } from './sslApp.js';

export interface AppDeps {
  readonly binding: UwsBinding;
  readonly thread: ServerThread;
  readonly buffers: SocketBuffers;
  readonly calls: SocketCalls;
  readonly sampler: InputSampler;
}

export interface WebSocketApp {
  /** See `UwsApp.adoptSocket`. Returns false while a handshake of the same name is under way. */
  tryAdopt(descriptor: number, address: Uint8Array, firstBytes: string): boolean;
  close(): void;
}

/** Ends the handshake of an upgrade request, and returns the descriptor of its socket. */
type TakeDescriptor = (response: UwsResponse, request: UwsRequest) => number;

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
  descriptor: number,
): void {
  const head = {
    headers: readHeaders(new Proxy({}, { get: (_, name: string) => request.getHeader(name) })),
    remoteEndpoint: () => remoteEndpointOf(response, request),
  };
  const isPeerLink = thread.hasKeylessPeers && request.getHeader(PEER_LINK_HEADER) !== '';
  const admission = thread.admit(head, isPeerLink);
  if ('reply' in admission) reject(response, admission.reply);
  else if (offersSubprotocol(request.getHeader('sec-websocket-protocol'))) {
    const userData = { adapter: undefined, initiator: admission.initiator, isPeerLink, descriptor };
    response.upgrade(userData, request.getHeader('sec-websocket-key'), SUBPROTOCOL, '', context);
  } else reject(response, NO_SUBPROTOCOL);
}

function open({ thread, buffers, calls, sampler }: AppDeps, socket: UwsSocket & UserData): void {
  const { descriptor, initiator, isPeerLink } = socket;
  const input = new HiddenInput(() => calls.readBytes(descriptor), thread.clock);
  const adapter = new NativeSocket(socket, buffers, input);
  socket.adapter = adapter;
  adapter.connection = thread.open(adapter, initiator, isPeerLink);
  adapter.connection?.onRelease(sampler.add(input));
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
function createBehavior(deps: AppDeps, take: TakeDescriptor): UwsBehavior {
  const { binding, thread, buffers } = deps;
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
      thread.guard(() => upgrade(thread, response, request, context, take(response, request))),
    open: (socket) => thread.guard(() => open(deps, socket)),
    message: (socket, message, isBinary) => receive(thread, socket, message, isBinary),
    drain: (socket) => thread.guard(() => socket.adapter?.onDrain()),
    ping: (socket, payload) => socket.adapter?.onControlFrame(payload.byteLength),
    pong: (socket, payload) => {
      socket.adapter?.onControlFrame(payload.byteLength);
      thread.guard(() => socket.adapter?.connection?.receivePong(new Uint8Array(payload)));
    },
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
export function createApp(deps: AppDeps, tls?: TlsCredentials): WebSocketApp {
  const { binding, thread } = deps;
  const handshakes = new Map<string, number>();
  const nameOf = (address: Uint8Array, key = ''): string => (tls ? address.join() : key);
  /** The socket that is being adopted. */
  let adopted = { name: '', descriptor: -1 };
  const beginHandshake = (response: UwsResponse): void => {
    const { name, descriptor } = adopted;
    handshakes.set(name, descriptor);
    // One of the two is called unless the socket is upgraded.
    const end = (): void => void (handshakes.get(name) === descriptor && handshakes.delete(name));
    response.onAborted(end).onData(end);
  };
  const take: TakeDescriptor = (response, request) => {
    const address = new Uint8Array(response.getRemoteAddress());
    const name = nameOf(address, request.getHeader('sec-websocket-key'));
    const descriptor = handshakes.get(name) ?? -1;
    handshakes.delete(name);
    return descriptor;
  };
  const count = (response: UwsResponse, change: number): void => {
    if (change < 0) thread.reserve.removeSocket();
    else {
      const address = addressOf(response);
      // Without an address, no firewall rule could match the client.
      if (!thread.reserve.addSocket(() => address) || address === '') response.close();
      else beginHandshake(response);
    }
  };
  const app = (tls === undefined ? binding.App() : createSslApp(binding, tls))
    .filter(count)
    .ws(SOCKET_PATH, createBehavior(deps, take))
    .any('/*', (response) => reject(response, NOT_AN_UPGRADE));
  return {
    tryAdopt(descriptor, address, firstBytes) {
      adopted = { name: nameOf(address, webSocketKeyOf(firstBytes)), descriptor };
      if (handshakes.has(adopted.name)) return false;
      app.adoptSocket(descriptor, address);
      return true;
    },
    close: () => void app.close(),
  };
}
