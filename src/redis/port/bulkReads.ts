/**
 * Limits the bulk input that a thread takes from its clients in one tick, on a node with peers.
 *
 * The event loop reads as much from each client as from a peer's link. So many clients with large
 * values would write faster than the links deliver the copies. Replication would then fall back to
 * queues and hints, at several times the cost. Instead, such clients take turns, and TCP holds the
 * others back. Connections with short reads are never paused.
 *
 * The turns slow down while a link's socket is full, because its peer is then behind. They never
 * stop, so even a frozen peer leaves the clients about 100 MB a second.
 */
import type { Timers } from '../../base/timers.js';

export interface BulkReader {
  /** Its socket may be read again. */
  onTurn(): void;
}

/** The size of a full TLS record, which is the most that an encrypted socket delivers at once. */
export const MIN_BULK_BYTES = 16 * 1024;
/** This is what one read of a peer's link can bring. */
export const BULK_BYTES_PER_TICK = 512 * 1024;
/** How many times a turn is put off, by a millisecond each, for a link whose socket is full. */
const MAX_DELAYS = 4;

export class BulkReads {
  /** The paused readers in the order of their turns, each with the size of its last read. */
  readonly #waiting = new Map<BulkReader, number>();
  readonly #timers: Timers;
  readonly #isLinkFull: () => boolean;
  #tickBytes = 0;
  #isScheduled = false;
  #delays = 0;

  constructor(timers: Timers, isLinkFull: () => boolean) {
    this.#timers = timers;
    this.#isLinkFull = isLinkFull;
  }

  /** Counts a read. Returns true if the reader must pause its socket until its `onTurn`. */
  mustWait(reader: BulkReader, bytes: number): boolean {
    this.#endTickSoon();
    this.#tickBytes += bytes;
    if (this.#tickBytes < BULK_BYTES_PER_TICK && this.#waiting.size === 0) return false;
    this.#waiting.set(reader, bytes);
    return true;
  }

  #endTickSoon(): void {
    if (!this.#isScheduled) this.#timers.soon(this.#endTick);
    this.#isScheduled = true;
  }

  readonly #endTick = (): void => {
    if (this.#waiting.size > 0 && this.#delays < MAX_DELAYS && this.#isLinkFull()) {
      this.#delays++;
      this.#timers.after(1, this.#endTick);
      return;
    }
    this.#isScheduled = false;
    this.#delays = 0;
    this.#tickBytes = 0;
    let expectedBytes = 0;
    for (const [reader, bytes] of this.#waiting) {
      if (expectedBytes >= BULK_BYTES_PER_TICK) break;
      expectedBytes += bytes;
      this.#waiting.delete(reader);
      reader.onTurn();
    }
    if (this.#waiting.size > 0) this.#endTickSoon();
  };
}
