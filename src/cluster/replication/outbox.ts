/**
 * The ordered queue of records for one peer, held until the peer acknowledges them.
 *
 *        base              sent                 end
 *   ──────┴─────────────────┴────────────────────┴──────  positions, one per record
 *   acked     in flight            waiting
 *
 * Records are sent labelled with their position. Acknowledgements are cumulative, and everything
 * unacknowledged is resent after a reconnect. A window limits the bytes in flight, so a slow peer
 * does not affect the others. Beyond the capacity the oldest records are dropped and returned to
 * the caller, which stores them as hints.
 */
import { Fifo } from '../../base/fifo.js';
import { invariant } from '../../base/invariant.js';

/** Maximum bytes in flight (`window`) and queued in total (`capacity`). */
export interface OutboxLimits {
  readonly window: number;
  readonly capacity: number;
}

export class Outbox {
  readonly #limits: OutboxLimits;
  /** The records from `base` on. */
  readonly #records = new Fifo<Uint8Array>();
  #base = 1;
  #sent = 1;
  #inFlightBytes = 0;
  #queuedBytes = 0;
  #overflow: Uint8Array[] = [];

  constructor(limits: OutboxLimits) {
    this.#limits = limits;
  }

  /** The position of the next record to be added. */
  get end(): number {
    return this.#base + this.lag;
  }

  /** Number of unacknowledged records. */
  get lag(): number {
    return this.#records.length;
  }

  get hasUnsent(): boolean {
    return this.#sent < this.end;
  }

  get bytes(): number {
    return this.#queuedBytes;
  }

  /** Queues a record and returns its position. The caller must not modify it afterwards. */
  add(record: Uint8Array): number {
    const position = this.end;
    this.#records.push(record);
    this.#queuedBytes += record.length;
    while (this.#queuedBytes > this.#limits.capacity && this.lag > 1) this.#dropOldest();
    return position;
  }

  #dropOldest(): void {
    this.#overflow.push(this.at(this.#base));
    this.#freeUpTo(this.#base + 1);
  }

  dropAll(): void {
    while (this.lag > 0) this.#dropOldest();
  }

  /** Returns the records dropped since the last call. */
  takeDropped(): Uint8Array[] {
    const dropped = this.#overflow;
    if (dropped.length > 0) this.#overflow = [];
    return dropped;
  }

  /** The position of the oldest queued record. */
  get base(): number {
    return this.#base;
  }

  at(position: number): Uint8Array {
    invariant(position >= this.#base && position < this.end, 'only a queued record is read');
    return this.#records.at(position - this.#base) as Uint8Array;
  }

  /** Frees all records below `position`. */
  #freeUpTo(position: number): void {
    for (; this.#base < position; this.#base++) {
      const { length } = this.at(this.#base);
      this.#queuedBytes -= length;
      if (this.#base < this.#sent) this.#inFlightBytes -= length;
      this.#records.shift();
    }
    this.#sent = Math.max(this.#sent, position);
    invariant(this.lag > 0 || this.#queuedBytes === 0, 'an empty outbox counts no bytes');
    invariant(
      this.#sent > this.#base || this.#inFlightBytes === 0,
      'only records in flight use the window',
    );
  }

  /** Frees all records without reporting them as dropped. */
  discard(): void {
    this.#freeUpTo(this.end);
  }

  /**
   * Returns the position of the next record to send. Undefined if there is none or the window is
   * full. A record that is larger than the window is sent on its own.
   */
  take(): number | undefined {
    if (this.#sent === this.end) return undefined;
    const bytes = this.#inFlightBytes + this.at(this.#sent).length;
    if (this.#inFlightBytes > 0 && bytes > this.#limits.window) return undefined;
    this.#inFlightBytes = bytes;
    return this.#sent++;
  }

  /**
   * Records that the peer has applied everything below `position`. That may include records which
   * were sent before a `rewind`, and have not been taken again because the window has shrunk.
   */
  acknowledge(position: number): void {
    if (position > this.#base && position <= this.end) this.#freeUpTo(position);
  }

  /** Marks all unacknowledged records as unsent, after a reconnect. */
  rewind(): void {
    this.#inFlightBytes = 0;
    this.#sent = this.#base;
  }
}
