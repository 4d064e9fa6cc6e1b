import { Fifo } from '../base/fifo.js';

/**
 * Limits the bytes of the loaded values that are being written. A batch has all its values at once,
 * and they would overflow the client's queue. The others wait here in order, and keep their leases.
 */
export class WriteWindow {
  /** The number of writes that have ended. */
  ended = 0;
  readonly #maxBytes: number;
  #bytes = 0;
  readonly #waiting = new Fifo<{ readonly bytes: number; readonly resolve: () => void }>();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Returns a promise if the write must wait. Call `leave` once it has ended. */
  enter(bytes: number): Promise<void> | undefined {
    if (this.#waiting.length === 0 && this.#take(bytes)) return undefined;
    return new Promise((resolve) => this.#waiting.push({ bytes, resolve }));
  }

  leave(bytes: number): void {
    this.ended++;
    this.#bytes -= bytes;
    const waiting = this.#waiting;
    for (let next = waiting.peek(); next && this.#take(next.bytes); next = waiting.peek())
      waiting.shift()?.resolve();
  }

  #take(bytes: number): boolean {
    if (this.#bytes > 0 && this.#bytes + bytes > this.#maxBytes) return false;
    this.#bytes += bytes;
    return true;
  }
}
