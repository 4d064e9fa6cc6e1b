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

export class Outbox<T extends { readonly bytes: Uint8Array }> {
  readonly #limits: OutboxLimits;
  /** The records from `base` on. */
  readonly #records = new Fifo<T>();
  #base = 1;
  #sent = 1;
  #inFlightBytes = 0;
  #queuedBytes = 0;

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

  /** Queues a record at `end`, and returns the records that were dropped to make room for it. */
  add(record: T): T[] {
    this.#records.push(record);
    this.#queuedBytes += record.bytes.length;
    const dropped: T[] = [];
    while (this.#queuedBytes > this.#limits.capacity && this.lag > 1) dropped.push(this.shift());
    return dropped;
  }

  /** Removes and returns all records. */
  dropAll(): T[] {
    return Array.from({ length: this.lag }, () => this.shift());
  }

  /** The position of the oldest queued record. */
  get base(): number {
    return this.#base;
  }

  /** Returns undefined unless a record is queued at this position. */
  at(position: number): T | undefined {
    return this.#records.at(position - this.#base);
  }

  /** Iterates from the oldest record on. */
  [Symbol.iterator](): Iterator<T> {
    return this.#records[Symbol.iterator]();
  }

  /**
   * Removes and returns the oldest record. The peer may have applied one that counts as unsent: it
   * was sent before a `rewind`, and has not been taken again because the window has shrunk.
   */
  shift(): T {
    invariant(this.lag > 0, 'only a queued record is removed');
    const record = this.#records.shift() as T;
    this.#queuedBytes -= record.bytes.length;
    if (this.#base < this.#sent) this.#inFlightBytes -= record.bytes.length;
    this.#base++;
    this.#sent = Math.max(this.#sent, this.#base);
    invariant(this.lag > 0 || this.#queuedBytes === 0, 'an empty outbox counts no bytes');
    invariant(
      this.#sent > this.#base || this.#inFlightBytes === 0,
      'only records in flight use the window',
    );
    return record;
  }

  /**
   * Returns the position of the next record to send. Undefined if there is none or the window is
   * full. A record that is larger than the window is sent on its own.
   */
  take(): number | undefined {
    const record = this.at(this.#sent);
    if (record === undefined) return undefined;
    const bytes = this.#inFlightBytes + record.bytes.length;
    if (this.#inFlightBytes > 0 && bytes > this.#limits.window) return undefined;
    this.#inFlightBytes = bytes;
    return this.#sent++;
  }

  /** Marks all unacknowledged records as unsent, after a reconnect. */
  rewind(): void {
    this.#inFlightBytes = 0;
    this.#sent = this.#base;
  }
}
