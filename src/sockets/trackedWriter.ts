/**
 * Writes to a socket, and knows which of the writes the kernel has. The others are lost if the
 * process is killed. A TLS socket reports even a small write only in the next turn of the event
 * loop, and keeps all later ones in the process until then.
 */
import type { Socket } from 'node:net';
import { Fifo } from '../base/fifo.js';
import { invariant } from '../base/invariant.js';
import { descriptorOf, writeDirectly } from './directSocket.js';

export class TrackedWriter {
  readonly socket: Socket;
  readonly #descriptor: number;
  /** The numbers of writes that the stream has had to buffer, and of those that it has sent. */
  #buffered = 0;
  #sent = 0;
  readonly #waits = new Fifo<{ readonly write: number; readonly done: () => void }>();

  constructor(socket: Socket) {
    this.socket = socket;
    this.#descriptor = descriptorOf(socket);
  }

  /** The parts may be reused afterwards. */
  write(parts: readonly Uint8Array[]): void {
    if (!writeDirectly(this.socket, this.#descriptor, parts, this.#onSent)) this.#buffered++;
  }

  /** Returns true if the kernel has all writes so far. Otherwise it calls back once that is so. */
  whenSent(done: () => void): boolean {
    if (this.#sent === this.#buffered) return true;
    this.#waits.push({ write: this.#buffered, done });
    return false;
  }

  readonly #onSent = (): void => {
    this.#sent++;
    invariant(this.#sent <= this.#buffered, 'only a buffered write is reported as sent');
    while (this.#waits.at(0)?.write === this.#sent) this.#waits.shift()?.done();
  };
}
