/**
 * Writes to a socket, and knows which of the writes the kernel has. The others are lost if the
 * process is killed. A TLS socket reports even a small write only in the next turn of the event
 * loop, and keeps all later ones in the process until then.
 */
import type { Socket } from 'node:net';
import { Fifo } from '../base/fifo.js';
import { invariant } from '../base/invariant.js';
import { descriptorOf, writeDirectly } from './directSocket.js';
import { unwrittenBytes, writtenBytes } from './transferProgress.js';

/** An idle TLS socket passes this much to TCP in one call. It may divide a larger write. */
const MAX_UNDIVIDED_BYTES = 16 * 1024;

export class TrackedWriter {
  readonly socket: Socket;
  readonly #descriptor: number;
  /** The numbers of writes that the stream has had to buffer, and of those that it has sent. */
  #buffered = 0;
  #sent = 0;
  /** The number of a buffered write that the kernel has, although the stream has yet to say so. */
  #unreported = 0;
  readonly #waits = new Fifo<{ readonly write: number; readonly done: () => void }>();

  constructor(socket: Socket) {
    this.socket = socket;
    this.#descriptor = descriptorOf(socket);
  }

  /** The parts may be reused afterwards. */
  write(parts: readonly Uint8Array[]): void {
    const { socket } = this;
    const isIdleTls = this.#descriptor < 0 && socket.writableLength === 0;
    const before = isIdleTls ? writtenBytes(socket) : Number.POSITIVE_INFINITY;
    if (writeDirectly(socket, this.#descriptor, parts, this.#onSent)) return;
    this.#buffered++;
    // Waiting for the report would cost each small write a turn of the event loop.
    const bytes = parts.reduce((sum, { length }) => sum + length, 0);
    const hasLeft = writtenBytes(socket) - before >= bytes && unwrittenBytes(socket) === 0;
    if (hasLeft && bytes <= MAX_UNDIVIDED_BYTES) this.#unreported = this.#buffered;
  }

  /** Returns true if the kernel has all writes so far. Otherwise it calls back once that is so. */
  whenSent(done: () => void): boolean {
    if (this.#buffered === Math.max(this.#sent, this.#unreported)) return true;
    this.#waits.push({ write: this.#buffered, done });
    return false;
  }

  readonly #onSent = (): void => {
    this.#sent++;
    invariant(this.#sent <= this.#buffered, 'only a buffered write is reported as sent');
    while (this.#waits.at(0)?.write === this.#sent) this.#waits.shift()?.done();
  };
}
