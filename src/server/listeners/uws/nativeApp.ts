/**
 * One thread's app of uWebSockets.js with all its routes. The app of the main thread also listens;
 * the apps of I/O threads get accepted sockets handed over. HTTP lands where its socket lands, so
 * every app serves all of it.
 */

import { type Limits, mostUnreadBytes } from '../../../pipeline/limits.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../protocol/wire.js';
import { BAD_ORIGIN } from '../../http/origin.js';
import type { Station } from '../../station.js';
import { NO_SUBPROTOCOL, offersOurs } from '../../websocket/subprotocol.js';
import type {
  NativeApp,
  NativeBehavior,
  NativeBinding,
  NativeRequest,
  NativeResponse,
  NativeSocket,
} from './binding.js';
import { NativeExchange } from './nativeExchange.js';

/**
 * The module drops the connection without a word when a message is longer than its limit. So that
 * the client is told why, it takes messages up to twice ours, and the conversation refuses them.
 */
const PAYLOAD_FACTOR = 2;

/** What the module takes for a timeout. */
const MIN_IDLE_S = 8;
const MAX_IDLE_S = 960;

function upgrade(
  station: Station,
  response: NativeResponse,
  request: NativeRequest,
  context: unknown,
): void {
  if (!station.admitsOrigin(request.getHeader('origin'))) {
    new NativeExchange(response, request, station).respond(BAD_ORIGIN);
    return;
  }
  if (!offersOurs(request.getHeader('sec-websocket-protocol'))) {
    new NativeExchange(response, request, station).respond(NO_SUBPROTOCOL);
    return;
  }
  const key = request.getHeader('sec-websocket-key');
  response.upgrade({ conversation: undefined }, key, SUBPROTOCOL, '', context);
}

/**
 * Seconds after which the module closes a socket on which nothing moves. The reaper is sooner, and
 * tells clients why. But it does not know sockets that have ended: there, the module waits for what
 * is left to be read, and for so long again whenever some of it was.
 */
function idleSeconds({ frameTimeoutMs }: Limits): number {
  return Math.min(MAX_IDLE_S, Math.max(MIN_IDLE_S, Math.ceil((2 * frameTimeoutMs) / 1000)));
}

/** What happens to a WebSocket. Nothing may be thrown into the module: it would end the process. */
function behaviorOf(binding: NativeBinding, station: Station, onClose: () => void): NativeBehavior {
  const { maxFrameBytes } = station.limits;
  return {
    compression: binding.DISABLED,
    maxPayloadLength: Math.min(2 ** 32 - 1, maxFrameBytes * PAYLOAD_FACTOR),
    maxBackpressure: mostUnreadBytes(station.limits),
    closeOnBackpressureLimit: false,
    idleTimeout: idleSeconds(station.limits),
    // The reaper pings sooner, unless its timeout is longer than the module's may be.
    sendPingsAutomatically: true,
    upgrade: (response, request, context) =>
      station.guard(() => upgrade(station, response, request, context)),
    open: (socket) =>
      station.guard(() => {
        socket.conversation = station.open(socket);
      }),
    message: (socket, message, isBinary) => receive(station, socket, message, isBinary),
    drain: (socket) => station.guard(() => socket.conversation?.drained()),
    pong: (socket) => {
      if (socket.conversation !== undefined) socket.conversation.heard = true;
    },
    close: (socket) => {
      onClose();
      station.guard(() => closed(station, socket));
    },
  };
}

/** The path of every request: no closure, and no allocation but the view that copying needs. */
function receive(
  station: Station,
  socket: NativeSocket,
  message: ArrayBuffer,
  isBinary: boolean,
): void {
  const conversation = socket.conversation;
  if (conversation === undefined) return;
  try {
    if (isBinary) conversation.receive(new Uint8Array(message));
    else conversation.receiveText();
  } catch (error) {
    station.fail(error);
  }
}

function closed(station: Station, socket: NativeSocket): void {
  const conversation = socket.conversation;
  if (conversation === undefined) return;
  socket.conversation = undefined;
  station.close(conversation);
}

/** A new app that serves `station`. */
export function openApp(binding: NativeBinding, station: Station): NativeApp {
  let sockets = 0;
  const behavior = behaviorOf(binding, station, () => sockets--);
  const count = (response: NativeResponse, change: number): void => {
    sockets += change;
    if (change > 0 && sockets > station.limits.maxSockets) response.close();
  };
  return binding
    .App()
    .filter(count)
    .ws(SOCKET_PATH, behavior)
    .any('/*', (response, request) => {
      station.guard(() => station.door.handle(new NativeExchange(response, request, station)));
    });
}
