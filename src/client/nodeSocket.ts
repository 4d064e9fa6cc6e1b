/** Adapts the `ws` package to the client's `Socket` interface. */
import { WebSocket } from 'ws';
import { CLOSE_NORMAL, SUBPROTOCOL } from '../protocol/wire.js';
import { toConnectionOptions } from './nodeTls.js';
import type { TlsOptions } from './options.js';
import type { Socket, SocketEvents, SocketFactory } from './socket.js';

/** A node's message is at most 1 MiB or one response; this guards against other servers. */
const MAX_MESSAGE_BYTES = 2 ** 30;

/** Opens sockets with `ws`. Throws `InvalidArgumentError` if `tls` is invalid. */
export function nodeSockets(tls: TlsOptions | undefined): SocketFactory {
  const options = tls === undefined ? {} : toConnectionOptions(tls);
  return (url, events) => openSocket(url, events, options);
}

function openSocket(url: string, events: SocketEvents, tls: object): Socket {
  let cause: unknown;
  const socket = new WebSocket(url, [SUBPROTOCOL], {
    ...tls,
    perMessageDeflate: false,
    maxPayload: MAX_MESSAGE_BYTES,
  });
  socket.on('open', () => events.onOpen());
  socket.on('message', (data, isBinary) => {
    if (!isBinary || !(data instanceof Uint8Array)) return events.onProtocolError('a text message');
    events.onMessage(new Uint8Array(data.buffer, data.byteOffset, data.byteLength));
  });
  socket.on('error', (error) => {
    cause = error;
  });
  socket.on('close', (code, reason) => events.onClose(code, reason.toString(), cause));
  return {
    get open() {
      return socket.readyState === WebSocket.OPEN;
    },
    send: (message) => socket.send(message),
    get bufferedBytes() {
      return socket.bufferedAmount;
    },
    close: (code = CLOSE_NORMAL, reason = '') => socket.close(code, reason),
    terminate: () => socket.terminate(),
  };
}
