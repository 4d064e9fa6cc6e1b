/** Adapts the standard (WHATWG) `WebSocket` to the client's `Socket` interface. */
import { InvalidArgumentError } from '../../protocol/errors.js';
import { CLOSE_NORMAL, SUBPROTOCOL } from '../../protocol/wire.js';
import type { Socket, SocketFactory } from '../connection/socket.js';

/** `WebSocket.OPEN`. */
const OPEN = 1;

/** The subset of `WebSocket` in use, declared here because the build has no DOM types. */
interface StandardSocket {
  binaryType: string;
  readonly readyState: number;
  readonly bufferedAmount: number;
  onopen: (() => void) | null;
  onmessage: ((event: { readonly data: unknown }) => void) | null;
  onclose: ((event: { readonly code: number; readonly reason: string }) => void) | null;
  send(message: Uint8Array<ArrayBuffer>): void;
  close(code?: number, reason?: string): void;
}

type StandardSocketClass = new (url: string, protocols: string[]) => StandardSocket;

/** Opens a socket with the global `WebSocket`. Browsers do not report why a connection failed. */
export const browserSocket: SocketFactory = (url, events): Socket => {
  const { WebSocket } = globalThis as unknown as { WebSocket?: StandardSocketClass };
  if (WebSocket === undefined) throw new InvalidArgumentError('this runtime has no WebSocket');
  const socket = new WebSocket(url, [SUBPROTOCOL]);
  socket.binaryType = 'arraybuffer';
  socket.onopen = () => events.onOpen();
  socket.onmessage = ({ data }) => {
    if (typeof data === 'string') return events.onProtocolError('a text message');
    events.onMessage(new Uint8Array(data as ArrayBuffer));
  };
  socket.onclose = ({ code, reason }) => events.onClose(code, reason, undefined);
  return {
    hidesProgress: true,
    get open() {
      return socket.readyState === OPEN;
    },
    send: (message) => socket.send(message),
    get bufferedBytes() {
      return socket.bufferedAmount;
    },
    close: (code, reason) => socket.close(code, reason),
    terminate: () => socket.close(CLOSE_NORMAL),
  };
};
