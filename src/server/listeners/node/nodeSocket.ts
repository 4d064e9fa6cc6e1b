import type { Duplex } from 'node:stream';
import { WebSocket } from 'ws';
import type { Timers } from '../../../base/timers.js';
import type { Socket } from '../../websocket/socket.js';

const SENT = 1;
const BUFFERED = 0;
const DROPPED = 2;

/** How long a closing socket may take to flush before it is destroyed. */
const LINGER_MS = 4000;

/** Adapts a `ws` WebSocket to the `Socket` interface. */
export class NodeSocket implements Socket {
  readonly #socket: WebSocket;
  readonly #stream: Duplex;
  readonly #timers: Timers;
  readonly #maxBufferedBytes: number;

  /** Messages are dropped while more than `maxBufferedBytes` are buffered. */
  constructor(socket: WebSocket, stream: Duplex, timers: Timers, maxBufferedBytes: number) {
    this.#maxBufferedBytes = maxBufferedBytes;
    this.#socket = socket;
    this.#stream = stream;
    this.#timers = timers;
  }

  send(bytes: Uint8Array): number {
    if (this.#socket.readyState !== WebSocket.OPEN) return DROPPED;
    if (this.#socket.bufferedAmount > this.#maxBufferedBytes) return DROPPED;
    // Copy: `ws` holds the buffer until the kernel takes it, but the outbox is reused.
    this.#socket.send(Buffer.from(bytes), { binary: true });
    return this.#socket.bufferedAmount === 0 ? SENT : BUFFERED;
  }

  getBufferedAmount(): number {
    return this.#socket.bufferedAmount;
  }

  ping(): number {
    if (this.#socket.readyState !== WebSocket.OPEN) return DROPPED;
    this.#socket.ping();
    return this.#socket.bufferedAmount === 0 ? SENT : BUFFERED;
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
