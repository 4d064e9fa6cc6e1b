import type { Socket as TcpSocket } from 'node:net';
import { WebSocket } from 'ws';
import type { Timers } from '../../../base/timers.js';
import { descriptorOf, writeDirectly } from '../../../sockets/directSocket.js';
import { FINAL_BINARY, LENGTH_16, LENGTH_64 } from '../../../sockets/frameFastPath.js';
import { inputSteps, unwrittenBytes } from '../../../sockets/transferProgress.js';
import { BUFFERED, DROPPED, type Progress, SENT, type Socket } from '../../websocket/socket.js';

/** How long a closing socket may take to flush before it is destroyed. */
const LINGER_MS = 4000;

const SHORT_HEADER = Buffer.of(FINAL_BINARY, 0);
const MEDIUM_HEADER = Buffer.of(FINAL_BINARY, LENGTH_16, 0, 0);
const LONG_HEADER = Buffer.of(FINAL_BINARY, LENGTH_64, 0, 0, 0, 0, 0, 0, 0, 0);

/** The header of a binary message from a server. It is valid until the next call. */
function headerFor(payloadBytes: number): Uint8Array {
  if (payloadBytes < LENGTH_16) {
    SHORT_HEADER[1] = payloadBytes;
    return SHORT_HEADER;
  }
  if (payloadBytes <= 0xffff) {
    MEDIUM_HEADER.writeUInt16BE(payloadBytes, 2);
    return MEDIUM_HEADER;
  }
  LONG_HEADER.writeUInt32BE(payloadBytes, 6);
  return LONG_HEADER;
}

/** Adapts a `ws` WebSocket to the `Socket` interface. */
export class NodeSocket implements Socket {
  /** Set by the server, which reads the socket. */
  getUnfinishedBytes = (): number => 0;
  readonly #socket: WebSocket;
  readonly #stream: TcpSocket;
  readonly #descriptor: number;
  readonly #timers: Timers;
  readonly #maxBufferedBytes: number;

  /** Messages are dropped while more than `maxBufferedBytes` are buffered. */
  constructor(socket: WebSocket, stream: TcpSocket, timers: Timers, maxBufferedBytes: number) {
    this.#maxBufferedBytes = maxBufferedBytes;
    this.#socket = socket;
    this.#stream = stream;
    this.#descriptor = descriptorOf(stream);
    this.#timers = timers;
  }

  send(bytes: Uint8Array): number {
    if (this.#socket.readyState !== WebSocket.OPEN) return DROPPED;
    if (this.#socket.bufferedAmount > this.#maxBufferedBytes) return DROPPED;
    // `ws` would need a copy. Without compression it queues nothing, so frames stay in order.
    writeDirectly(this.#stream, this.#descriptor, [headerFor(bytes.length), bytes]);
    return this.#socket.bufferedAmount === 0 ? SENT : BUFFERED;
  }

  getBufferedAmount(): number {
    return this.#socket.bufferedAmount;
  }

  getProgress(): Progress {
    return { input: inputSteps(this.#stream.bytesRead), output: unwrittenBytes(this.#stream) };
  }

  ping(payload?: Uint8Array): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.ping(payload);
  }

  end(code: number, reason: string): void {
    this.#socket.close(code, reason);
    // `ws` would wait 30 seconds for an unresponsive peer.
    this.#timers.after(LINGER_MS, () => this.#stream.destroy()).unref();
  }

  close(): void {
    this.#socket.terminate();
  }
}
