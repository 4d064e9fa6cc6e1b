/**
 * Carries keyspace events from the cores of all threads and arenas to the main thread. Each lane
 * has a ring, so no thread waits, and one that dies blocks no other. Tickets restore the order
 * between the rings. An event that does not fit is dropped and counted.
 *
 *   header   next ticket | sleep flag | futex | dropped, then for each lane: head | tail
 *   record   0 ticket i32 | 4 name u32 | 8 removedMs f64 | 16 database u16 | 18 length u16 | 20 key
 *
 * A record that reaches beyond the end of its ring continues in the spare bytes behind it.
 */
import { Futex } from '../base/futex.js';
import { KIB, MIB } from '../base/sizes.js';
import { SleepFlag } from '../base/sleepFlag.js';

export interface KeyspaceEvent {
  /** The address of an AssemblyScript string in the core's static data. */
  readonly nameAt: number;
  readonly database: number;
  /** Without the prefix of its database. */
  readonly key: Uint8Array;
  /** The Unix time of an expiry or eviction; 0 for a write. */
  readonly removedMs: number;
}

/** The default. A ring holds the events of a segment of small items, which are evicted at once. */
export const RING_BYTES = 4 * MIB;
const SPARE_BYTES = 65 * KIB;
const KEY_AT = 20;
const TICKET = 0;
const SLEEP_FLAG = 1;
const FUTEX = 2;
const DROPPED = 3;
/** A cache line. The tail of a ring is the word after its head. */
const LINE_WORDS = 16;

const headOf = (lane: number): number => (1 + lane) * LINE_WORDS;
const recordBytes = (keyLength: number): number => KEY_AT + keyLength;

export class EventQueue {
  readonly buffer: SharedArrayBuffer;
  readonly ringBytes: number;
  readonly #lanes: number[];
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #sleepFlag: SleepFlag;
  readonly #wakeups: Futex;

  /** Without a `buffer`, it creates an empty queue with rings of `ringBytes`, a power of two. */
  constructor(lanes: number, buffer?: SharedArrayBuffer, ringBytes = RING_BYTES) {
    const headerBytes = 4 * headOf(lanes);
    this.buffer = buffer ?? new SharedArrayBuffer(headerBytes + lanes * (ringBytes + SPARE_BYTES));
    this.ringBytes = (this.buffer.byteLength - headerBytes) / lanes - SPARE_BYTES;
    this.#lanes = Array.from({ length: lanes }, (_, lane) => lane);
    this.#words = new Int32Array(this.buffer, 0, headOf(lanes));
    this.#bytes = new Uint8Array(this.buffer, headerBytes);
    this.#view = new DataView(this.buffer, headerBytes);
    this.#sleepFlag = new SleepFlag(this.#words, SLEEP_FLAG);
    this.#wakeups = new Futex(this.#words, FUTEX);
  }

  /** Both counts wrap at 2^32. */
  get stats(): { readonly queued: number; readonly dropped: number } {
    const load = (word: number): number => Atomics.load(this.#words, word) >>> 0;
    return { queued: load(TICKET), dropped: load(DROPPED) };
  }

  countDrop(count = 1): void {
    Atomics.add(this.#words, DROPPED, count);
  }

  #offsetOf(lane: number, word: number): number {
    const position = (this.#words[word] as number) & (this.ringBytes - 1);
    return lane * (this.ringBytes + SPARE_BYTES) + position;
  }

  usedBytes(lane: number): number {
    const head = headOf(lane);
    return (Atomics.load(this.#words, head) - Atomics.load(this.#words, head + 1)) | 0;
  }

  get isEmpty(): boolean {
    return this.#lanes.every((lane) => this.usedBytes(lane) === 0);
  }

  /** Only the lane's thread may call it. */
  append(lane: number, { nameAt, database, key, removedMs }: KeyspaceEvent): void {
    if (this.usedBytes(lane) + recordBytes(key.length) > this.ringBytes) {
      this.countDrop();
      return;
    }
    const view = this.#view;
    const at = this.#offsetOf(lane, headOf(lane));
    view.setInt32(at, Atomics.add(this.#words, TICKET, 1), true);
    view.setUint32(at + 4, nameAt, true);
    view.setFloat64(at + 8, removedMs, true);
    view.setUint32(at + 16, database | (key.length << 16), true);
    this.#bytes.set(key, at + KEY_AT);
    Atomics.add(this.#words, headOf(lane), recordBytes(key.length));
    if (this.#sleepFlag.take()) this.#wakeups.notify();
  }

  /** Removes the oldest events while `visit` returns true. A key is valid only during the call. */
  take(visit: (event: KeyspaceEvent) => boolean): void {
    // An event with a later ticket may follow one that is in a ring which looks empty now.
    const end = Atomics.load(this.#words, TICKET);
    const lanes = this.#lanes.filter((lane) => this.usedBytes(lane) > 0);
    const view = this.#view;
    for (let wantsMore = true; wantsMore; ) {
      let oldest = -1;
      let at = 0;
      let maxAge = 0;
      for (const lane of lanes) {
        const first = this.#offsetOf(lane, headOf(lane) + 1);
        const age = this.usedBytes(lane) > 0 ? (end - view.getInt32(first, true)) | 0 : 0;
        if (age > maxAge) [oldest, at, maxAge] = [lane, first, age];
      }
      if (oldest < 0) return;
      const length = view.getUint16(at + 18, true);
      wantsMore = visit({
        nameAt: view.getUint32(at + 4, true),
        database: view.getUint16(at + 16, true),
        key: this.#bytes.subarray(at + KEY_AT, at + KEY_AT + length),
        removedMs: view.getFloat64(at + 8, true),
      });
      Atomics.add(this.#words, headOf(oldest) + 1, recordBytes(length));
    }
  }

  /** Calls back once, asynchronously, when there may be an event or after `wake`. */
  awaitEvent(callback: () => void): void {
    const { value } = this.#wakeups;
    if (!this.#sleepFlag.trySleep(() => !this.isEmpty)) this.wake();
    this.#wakeups.waitAsync(value, callback);
  }

  wake(): void {
    this.#wakeups.notify();
  }
}

/** Takes the events of one lane in all arenas, and holds those of a transaction until its end. */
export class EventWriter {
  readonly #queue: EventQueue;
  readonly #lane: number;
  #staged: KeyspaceEvent[] = [];
  #stagedBytes = 0;
  #excess = 0;

  constructor(queue: EventQueue, lane: number) {
    this.#queue = queue;
    this.#lane = lane;
  }

  /** Sweeping waits while this is true, so that it does not outrun the publishing of its events. */
  get isBacklogged(): boolean {
    return this.#queue.usedBytes(this.#lane) > this.#queue.ringBytes / 2;
  }

  add(event: KeyspaceEvent, isStaged: boolean): void {
    if (!isStaged) {
      this.#queue.append(this.#lane, event);
      return;
    }
    this.#stagedBytes += recordBytes(event.key.length);
    if (this.#stagedBytes > this.#queue.ringBytes) this.#excess++;
    else this.#staged.push({ ...event, key: Buffer.from(event.key) });
  }

  commit(): void {
    for (const event of this.#staged) this.#queue.append(this.#lane, event);
    if (this.#excess > 0) this.#queue.countDrop(this.#excess);
    this.discard();
  }

  /** Must precede each call of the core that starts transactions, since one may have aborted. */
  discard(): void {
    if (this.#stagedBytes === 0) return;
    this.#staged = [];
    this.#stagedBytes = this.#excess = 0;
  }
}
