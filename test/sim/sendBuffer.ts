/**
 * The sending side of a simulated socket. The kernel takes only as much of a write as its buffer
 * has room for. The rest waits in the process, and ends with it.
 */
import type { Timers } from '../../src/base/timers.js';

export interface SocketModel {
  /** The most bytes on their way. With the network's delay, this sets the speed of a link. */
  readonly bufferBytes: number;
  /** As Node's TLS does, it reports a write in the next turn, and begins no other until then. */
  readonly isEncrypted: boolean;
}

interface Wire {
  send(arrive: () => void, bytes: number): void;
}

interface Write {
  unsentBytes: number;
  readonly arrive: () => void;
  readonly callbacks: (() => void)[];
}

export class SendBuffer implements Wire {
  writtenBytes = 0;
  readonly #model: SocketModel;
  readonly #timers: Timers;
  readonly #wire: Wire;
  /** The writes that have not been reported as sent, oldest first. */
  readonly #writes: Write[] = [];
  #kernelBytes = 0;

  constructor(model: SocketModel, timers: Timers, wire: Wire) {
    this.#model = model;
    this.#timers = timers;
    this.#wire = wire;
  }

  get unsentBytes(): number {
    return this.#writes.reduce((sum, { unsentBytes }) => sum + unsentBytes, 0);
  }

  send(arrive: () => void, bytes: number): void {
    if (this.#writes.push({ unsentBytes: bytes, arrive, callbacks: [] }) === 1) this.#write();
  }

  whenSent(done: () => void): boolean {
    this.#writes.at(-1)?.callbacks.push(done);
    return this.#writes.length === 0;
  }

  close(): void {
    this.#writes.length = 0;
  }

  #write(): void {
    const [write] = this.#writes;
    const bytes = Math.min(write?.unsentBytes ?? 0, this.#model.bufferBytes - this.#kernelBytes);
    if (write === undefined || bytes === 0) return;
    write.unsentBytes -= bytes;
    this.#kernelBytes += bytes;
    this.writtenBytes += bytes;
    const isLast = write.unsentBytes === 0;
    this.#wire.send(() => {
      this.#kernelBytes -= bytes;
      this.#timers.soon(() => this.#write());
      if (isLast) write.arrive();
    }, bytes);
    if (!isLast) return;
    if (this.#model.isEncrypted) this.#timers.soon(() => this.#complete());
    else this.#complete();
  }

  #complete(): void {
    const write = this.#writes.shift();
    for (const done of write?.callbacks ?? []) done();
    this.#write();
  }
}
