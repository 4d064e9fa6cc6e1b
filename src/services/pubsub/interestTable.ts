/**
 * Tells every thread of a node which threads need a request. It is shared memory with a row for
 * each lane, which only that lane's thread writes.
 *
 *    0               4
 *   +---------------+----------------+
 *   | subscriptions | channel filter |
 *   | i32 atomic    |                |
 *   +---------------+----------------+
 *
 * A subscription sets its bit and then its count, and a reader loads the count before the bit.
 *
 * The rows follow the counter of the tickets of `messageSequencer.ts`, which all threads add to.
 */
import { OP_PUBLISH } from '../../protocol/wire.js';
import { type ChannelRequest, FILTER_BYTES, mayMatch, setBit } from './channelFilter.js';

const ROWS_AT = 64;
const FILTER_AT = 4;
const ROW_BYTES = FILTER_AT + FILTER_BYTES;

export class ThreadInterest {
  readonly #filter: Uint8Array;
  readonly #subscriptions: Int32Array;
  /** The number of subscriptions for each bit that is set. Only the row's thread has it. */
  readonly #counts = new Map<number, number>();

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#subscriptions = new Int32Array(buffer, at, 1);
    this.#filter = new Uint8Array(buffer, at + FILTER_AT, FILTER_BYTES);
  }

  /** Adds or removes a subscription with this bit of the filter. */
  count(bit: number, change: 1 | -1): void {
    const count = (this.#counts.get(bit) ?? 0) + change;
    if (count > 0) this.#counts.set(bit, count);
    else this.#counts.delete(bit);
    setBit(this.#filter, bit, count > 0);
    Atomics.add(this.#subscriptions, 0, change);
  }

  /** Whether the thread must get the reader's PUBLISH or CHANNELS request. */
  accepts(frame: Uint8Array, request: ChannelRequest): boolean {
    if (Atomics.load(this.#subscriptions, 0) === 0) return false;
    return request.opcode !== OP_PUBLISH || mayMatch(this.#filter, frame, request);
  }

  /** For a thread that has exited. */
  clear(): void {
    this.#filter.fill(0);
    Atomics.store(this.#subscriptions, 0, 0);
  }
}

export class InterestTable {
  readonly buffer: SharedArrayBuffer;
  readonly lanes: number;
  readonly #rows: readonly ThreadInterest[];
  readonly #tickets: Int32Array;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.lanes = (buffer.byteLength - ROWS_AT) / ROW_BYTES;
    this.#rows = Array.from(
      { length: this.lanes },
      (_, lane) => new ThreadInterest(buffer, ROWS_AT + lane * ROW_BYTES),
    );
    this.#tickets = new Int32Array(buffer, 0, 1);
  }

  static create(lanes: number): InterestTable {
    return new InterestTable(new SharedArrayBuffer(ROWS_AT + lanes * ROW_BYTES));
  }

  /** Returns the first of `count` consecutive tickets. */
  takeTickets(count: number): number {
    return Atomics.add(this.#tickets, 0, count);
  }

  of(lane: number): ThreadInterest {
    return this.#rows[lane] as ThreadInterest;
  }

  /** Whether any thread but `except` must get the reader's request. */
  accepts(frame: Uint8Array, request: ChannelRequest, except?: ThreadInterest): boolean {
    for (const row of this.#rows) if (row !== except && row.accepts(frame, request)) return true;
    return false;
  }
}
