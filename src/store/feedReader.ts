/**
 * Reads one lane's change feed: a ring buffer in the arena that the lane's thread writes and each
 * consumer reads with its own tail, without locks. A lane defers writes while its ring is full, so
 * readers should poll often and `release` promptly.
 *
 *   record   0 size u32, padded to 8 | 4 kind u8 | 5 encoding u8 | 6 key length u16
 *            8 version u64 | 16 expiry u64, Unix ms, 0 = never | 24 value length u32
 *            28 origin u32, 0 = this node | 32 key | value
 *   edit     the value: 0 ticket u64 | 8 previous version u64 | 16 previous digest u32
 *            20 new digest u32 | 24 operations (`operations.ts`); none for a touch, or if the
 *            feed omits values
 *   renewal  the value: 0 ticket u64 | 8 base version u64 | 16 digest u32
 *
 *        tail                position             head
 *   ──────┴────────────────────┴────────────────────┴──────   byte positions, modulo 2^32
 *          read, not released    published, not read
 */
import { u32At } from '../protocol/bytes.js';
import type { Core } from './core.js';
import type { WasmMemory } from './wasm.js';

/** The data log, the replicator, or the change stream, which shares the replicator's tail. */
export type FeedConsumer = 'log' | 'peers' | 'watch';

/**
 * `put` and `remove` write one key, `purge` drops a key this node no longer owns, and `clear`
 * removes all keys. An `edit` changes elements of a large collection, or is the renewal of a large
 * value; a MERGE with `FLAG_EDIT_RECORD` and the record's value applies it. A `part` of a
 * collection changes no key: the last part, which does, is a `put`.
 */
export type RecordKind = 'put' | 'remove' | 'clear' | 'purge' | 'edit' | 'part';

/** Size of a record's header; the key follows it. */
export const RECORD_HEADER_BYTES = 32;

const PADDING = 0;
const RENEWAL = 10;
const KINDS: readonly (RecordKind | undefined)[] = [
  undefined,
  'put',
  'remove',
  'clear',
  undefined,
  'purge',
  undefined,
  'edit',
  'part',
  undefined,
  'edit',
];
const ORIGIN_CHECKPOINT = 1;
const TWO_32 = 2 ** 32;
/** How many times `mark` polls for a record that is prepared but not yet published. */
const MARK_SPINS = 1000;

/** Whether a record is padding up to the end of the ring. */
const isPadding = (kindWord: number): boolean => (kindWord & 0xff) === PADDING;

/** Changes with each write of this node to a database that is not durable. */
export function cacheRecordsOf(feeds: readonly FeedReader[]): number {
  let sum = 0;
  for (const { cacheRecords } of feeds) sum = (sum + cacheRecords) | 0;
  return sum;
}

/** A cursor over one lane's feed. Each consumer may have one reader per lane. */
export class FeedReader {
  /** The whole arena. Keys and values are views into it, valid until `release`. */
  readonly memory: Uint8Array<SharedArrayBuffer>;
  readonly view: DataView;
  readonly lane: number;
  kind: RecordKind = 'clear';
  /** Value type and encoding, as on the wire. */
  encoding = 0;
  /** Unix milliseconds; 0 means no expiry. */
  expiryMs = 0;
  /** Whether the write was replicated from a peer, or is a checkpoint, and so is not replicated. */
  fromPeer = false;
  /** Whether it is a `put` that changes nothing, but repeats a large collection for the tier. */
  isCheckpoint = false;
  /** Whether an `edit` only renews a value, which it can do in any order. */
  isRenewal = false;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;
  /** Offset in `memory` and length of the records found by `nextSpan`. */
  spanAt = 0;
  spanBytes = 0;
  /**
   * Lets the other readers of this tail read the records before they are freed. It may return the
   * position of one on another thread, whose unread records are then kept.
   */
  beforeRelease: (() => number | undefined) | undefined;

  readonly #words: Uint32Array<SharedArrayBuffer>;
  readonly #versions: BigUint64Array<SharedArrayBuffer>;
  readonly #ringAt: number;
  readonly #ringMask: number;
  readonly #headWord: number;
  readonly #tailWord: number;
  readonly #preparedWord: number;
  readonly #fillerWord: number;
  readonly #cutWord: number;
  readonly #commitWord: number;
  readonly #cacheRecordsWord: number;
  readonly #ticketWord: number;
  #at = 0;
  #position: number;
  /** The head position captured by the last `mark`. */
  #marked: number;
  /** The last reading of the head, which the position cannot have passed. */
  #lastHead: number;

  /** Starts at the consumer's tail, the first unreleased record. */
  constructor(core: Core, memory: WasmMemory, lane: number, consumer: FeedConsumer) {
    const { functions } = core;
    this.memory = new Uint8Array(memory.buffer);
    this.view = new DataView(memory.buffer);
    this.lane = lane;
    this.#words = new Uint32Array(memory.buffer);
    this.#versions = new BigUint64Array(memory.buffer);
    this.#ringAt = functions.feedAt(lane) >>> 0;
    this.#ringMask = (functions.feedBytes() >>> 0) - 1;
    this.#headWord = (functions.feedHeadAt(lane) >>> 0) / 4;
    const tailAt = consumer === 'log' ? functions.feedTailAt : functions.feedPeersTailAt;
    this.#tailWord = (tailAt(lane) >>> 0) / 4;
    const wordOf = (name: string): number =>
      this.#headWord + (core.constant(name) - core.constant('L_FEED_HEAD')) / 4;
    this.#preparedWord = wordOf('L_FEED_PREPARED');
    this.#fillerWord = wordOf('L_FEED_FILLER');
    this.#cutWord = wordOf('L_CUT_WORD');
    this.#commitWord = wordOf('L_COMMIT_WORD');
    this.#cacheRecordsWord = wordOf('L_CACHE_RECORDS');
    this.#ticketWord = core.constant('H_TICKET') / 8;
    this.#position = Atomics.load(this.#words, this.#tailWord);
    this.#marked = this.#position;
    this.#lastHead = this.#position;
  }

  /** Advances to the next published record and loads its fields; false if there is none. */
  next(): boolean {
    // The writer changes the head with every record, so each reading of it is a cache miss.
    return this.#nextBefore(this.#lastHead) || this.#nextBefore(this.head);
  }

  /** Like `next`, up to the mark, which `next` must not have passed. */
  nextMarked(): boolean {
    return this.#nextBefore(this.#marked);
  }

  #nextBefore(end: number): boolean {
    while (this.#position !== end) {
      const at = this.#ringAt + (this.#position & this.#ringMask);
      const word = at >>> 2;
      const size = this.#words[word] ?? 0;
      this.#position = (this.#position + size) >>> 0;
      const kindWord = this.#words[word + 1] ?? 0;
      if (isPadding(kindWord)) continue;
      this.#loadRecord(at, word, kindWord);
      return true;
    }
    return false;
  }

  #loadRecord(at: number, word: number, kindWord: number): void {
    const words = this.#words;
    const kind = KINDS[kindWord & 0xff];
    if (kind === undefined) throw new Error(`unknown feed record kind ${kindWord & 0xff}`);
    this.kind = kind;
    this.isRenewal = (kindWord & 0xff) === RENEWAL;
    this.encoding = (kindWord >>> 8) & 0xff;
    this.keyLength = kindWord >>> 16;
    const origin = (words[word + 7] ?? 0) & 0xffff;
    this.fromPeer = origin !== 0;
    this.isCheckpoint = origin === ORIGIN_CHECKPOINT;
    this.expiryMs = (words[word + 4] ?? 0) + (words[word + 5] ?? 0) * TWO_32;
    this.valueLength = words[word + 6] ?? 0;
    this.keyAt = at + RECORD_HEADER_BYTES;
    this.valueAt = this.keyAt + this.keyLength;
    this.#at = at;
  }

  /** Steps back, so that `next` loads the current record again. */
  unread(): void {
    this.#position = (this.#position - (this.#words[this.#at >>> 2] ?? 0)) >>> 0;
  }

  /** Moves to a record boundary up to the last reading of `head`, for another way of reading. */
  skipTo(position: number): void {
    this.#position = position >>> 0;
  }

  /** Moves to the tail, which other readers of this consumer may have moved. */
  skipToTail(): void {
    this.#position = Atomics.load(this.#words, this.#tailWord);
    this.#lastHead = this.#position;
  }

  /** Like `skipToTail`, if the tail has passed this reader. Only the lane's thread may call it. */
  skipReleased(): boolean {
    const tail = Atomics.load(this.#words, this.#tailWord);
    // Measured from the tail, a position from before a wrap-around also lies beyond the head.
    const isPassed = (this.#position - tail) >>> 0 > (this.head - tail) >>> 0;
    if (isPassed) this.#position = tail;
    return isPassed;
  }

  /** Discards all published records. */
  skip(): void {
    this.#position = this.head;
    this.release();
  }

  /** Start of the next unread record, modulo 2^32. */
  get position(): number {
    return this.#position;
  }

  /** End of the published records, modulo 2^32. */
  get head(): number {
    this.#lastHead = Atomics.load(this.#words, this.#headWord);
    return this.#lastHead;
  }

  /** The head at the last `mark` or `markHead`. */
  get marked(): number {
    return this.#marked;
  }

  /** See `consistentCut.ts`. */
  get cutWord(): number {
    return Atomics.load(this.#words, this.#cutWord);
  }

  get commitWord(): number {
    return Atomics.load(this.#words, this.#commitWord);
  }

  /** This node's own records that were ever begun outside the durable databases, modulo 2^32. */
  get cacheRecords(): number {
    return Atomics.load(this.#words, this.#cacheRecordsWord);
  }

  /** Like `mark`, without regard to unpublished records. */
  markHead(): void {
    this.#marked = this.head;
  }

  /** The bytes that have been published after a position. */
  bytesAfter(position: number): number {
    return (this.head - position) >>> 0;
  }

  /** Whether the records that this reader has yet to read fill half of the ring. */
  get isHalfUnread(): boolean {
    return this.bytesAfter(this.#position) > this.#ringMask / 2;
  }

  /** Bytes published but not released, excluding padding, which can be most of the ring. */
  get pendingBytes(): number {
    const words = this.#words;
    const tail = Atomics.load(words, this.#tailWord);
    const pending = (Atomics.load(words, this.#headWord) - tail) >>> 0;
    const bytesToEnd = this.#ringMask + 1 - (tail & this.#ringMask);
    if (pending <= bytesToEnd) return pending;
    // If another thread has moved the tail meanwhile, the padding may be that of a later lap.
    return pending - Math.min(bytesToEnd, Atomics.load(words, this.#fillerWord));
  }

  /**
   * Captures the current head as the limit for `nextSpan`. Returns false if a write may already be
   * visible while its record is unpublished, because its thread was preempted in between.
   */
  mark(): boolean {
    const words = this.#words;
    const prepared = Atomics.load(words, this.#preparedWord);
    for (let spin = 0; spin < MARK_SPINS; spin++) {
      const { head } = this;
      this.#marked = head;
      if (((head - prepared) | 0) >= 0) return true;
      // The prepared record was dropped because the write did not happen.
      if (Atomics.load(words, this.#preparedWord) === head) return true;
    }
    return false;
  }

  /**
   * Calls `visit` for each record published since the last `mark`, without consuming it. Returns
   * false in the same case as `mark`.
   */
  peek(visit: () => void): boolean {
    const position = this.#position;
    const marked = this.#marked;
    const isComplete = this.mark();
    const end = this.#marked;
    this.#position = marked;
    while (this.#position !== end && this.next()) visit();
    this.#position = position;
    this.#marked = marked;
    return isComplete;
  }

  /**
   * Finds the next contiguous span of marked records of at most `limit` bytes and sets `spanAt` and
   * `spanBytes`. A larger record is returned alone. Returns false if none remain.
   */
  nextSpan(limit: number): boolean {
    const words = this.#words;
    this.spanBytes = 0;
    while (this.#position !== this.#marked) {
      const at = this.#ringAt + (this.#position & this.#ringMask);
      const word = at >>> 2;
      const size = words[word] ?? 0;
      if (isPadding(words[word + 1] ?? 0)) {
        if (this.spanBytes > 0) return true;
        this.#position = (this.#position + size) >>> 0;
        continue;
      }
      if (this.spanBytes === 0) this.spanAt = at;
      else if (at !== this.spanAt + this.spanBytes || this.spanBytes + size > limit) return true;
      this.spanBytes += size;
      this.#position = (this.#position + size) >>> 0;
    }
    return this.spanBytes > 0;
  }

  /** The offset of the current record in `memory`. */
  get recordAt(): number {
    return this.#at;
  }

  get recordEnd(): number {
    return this.#at + (this.#words[this.#at >>> 2] ?? 0);
  }

  /** The version of the current record. */
  version(): bigint {
    return this.#versions[this.#at / 8 + 1] ?? 0n;
  }

  /** The offset of that version in `memory`, for copying it without a `bigint`. */
  get versionAt(): number {
    return this.#at + 8;
  }

  /** The ticket of the current `edit`. Those of one key increase, across all feeds of its arena. */
  ticket(): number {
    return u32At(this.memory, this.valueAt) + u32At(this.memory, this.valueAt + 4) * TWO_32;
  }

  /** The arena's next ticket. A later `mark` that succeeds covers all edits with a lower one. */
  get nextTicket(): number {
    return Number(Atomics.load(this.#versions, this.#ticketWord));
  }

  /** A view of the current record's key. */
  key(): Uint8Array<SharedArrayBuffer> {
    return this.memory.subarray(this.keyAt, this.valueAt);
  }

  /** A view of the current record's value. */
  value(): Uint8Array<SharedArrayBuffer> {
    return this.memory.subarray(this.valueAt, this.valueAt + this.valueLength);
  }

  /** Returns the space of all records read so far to the lane, invalidating views of them. */
  release(): void {
    const kept = this.beforeRelease?.() ?? this.#position;
    const isBehind = ((kept - this.#position) | 0) < 0;
    Atomics.store(this.#words, this.#tailWord, isBehind ? kept : this.#position);
  }
}
