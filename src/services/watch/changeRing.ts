/**
 * A node's recent changes, in memory that all its threads share. The main thread appends, and never
 * waits for a reader: a reader copies changes, and then checks that they were not overwritten.
 *
 * The ring is divided into blocks, and no change spans two. A position is a byte offset that only
 * grows: `block number * BLOCK_BYTES + offset`. Changes have their wire format (`changes.ts`).
 *
 * Readers also ask for work here. A reader takes a ticket, and the writer completes it once the
 * ring has every change that was published before.
 */
import { Futex } from '../../base/futex.js';
import { SleepFlag } from '../../base/sleepFlag.js';
import {
  CHANGE_HEADER_BYTES,
  CHANGE_KEY_LENGTH_AT,
  CHANGE_VERSION_AT,
  ChangeReader,
} from '../../protocol/changes.js';

/** Twice the largest key. */
export const BLOCK_BYTES = 128 * 1024;
const DEFAULT_BLOCKS = 64;

const WIDE = { id: 0, head: 1 };
const WORD = { requested: 4, completed: 5, writer: 6, readers: 7, asleep: 8, blocks: 9, ends: 10 };

const headerBytes = (blocks: number): number => (WORD.ends + blocks) * Int32Array.BYTES_PER_ELEMENT;

/** Consecutive changes, and the position after them. */
export interface Span {
  readonly changes: Uint8Array;
  readonly end: number;
}

export class ChangeRing {
  readonly buffer: SharedArrayBuffer;
  /** Notified for a ticket, and for a write while `sleepFlag` is set. */
  readonly writerWakeups: Futex;
  /** Notified for new changes and completed tickets. */
  readonly readerWakeups: Futex;
  readonly sleepFlag: SleepFlag;
  readonly #wide: BigUint64Array;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #blocks: number;
  /** The writer's position, which is ahead of `head` until `publish`. */
  #written = 0;

  /** The operating system provides the memory only when it is used. */
  static create(blocks = DEFAULT_BLOCKS): ChangeRing {
    const buffer = new SharedArrayBuffer(headerBytes(blocks) + blocks * BLOCK_BYTES);
    new Int32Array(buffer)[WORD.blocks] = blocks;
    return new ChangeRing(buffer);
  }

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#wide = new BigUint64Array(buffer, 0, 2);
    this.#words = new Int32Array(buffer);
    this.#blocks = this.#words[WORD.blocks] as number;
    this.#bytes = new Uint8Array(buffer, headerBytes(this.#blocks));
    this.#view = new DataView(buffer, headerBytes(this.#blocks));
    this.writerWakeups = new Futex(this.#words, WORD.writer);
    this.readerWakeups = new Futex(this.#words, WORD.readers);
    this.sleepFlag = new SleepFlag(this.#words, WORD.asleep);
  }

  /** Identifies one period of recording without a gap. Positions are valid for one id. */
  get id(): bigint {
    return Atomics.load(this.#wide, WIDE.id);
  }

  set id(id: bigint) {
    Atomics.store(this.#wide, WIDE.id, id);
  }

  /** The position after the last published change. */
  get head(): number {
    return Number(Atomics.load(this.#wide, WIDE.head));
  }

  append(kind: number, version: bigint, key: Uint8Array): void {
    const size = CHANGE_HEADER_BYTES + key.length;
    const used = this.#written % BLOCK_BYTES;
    if (used + size >= BLOCK_BYTES) {
      Atomics.store(this.#words, WORD.ends + this.#slotOf(this.#written), used);
      this.#written += BLOCK_BYTES - used;
      // Readers must see that the next block is being reused before it changes.
      this.publish();
    }
    const at = this.#written % this.#bytes.length;
    this.#view.setUint8(at, kind);
    this.#view.setUint16(at + CHANGE_KEY_LENGTH_AT, key.length, true);
    this.#view.setBigUint64(at + CHANGE_VERSION_AT, version, true);
    this.#bytes.set(key, at + CHANGE_HEADER_BYTES);
    this.#written += size;
  }

  publish(): void {
    Atomics.store(this.#wide, WIDE.head, BigInt(this.#written));
  }

  #slotOf(position: number): number {
    return Math.floor(position / BLOCK_BYTES) % this.#blocks;
  }

  /** Copies the changes from `position` to the end of their block; undefined if overwritten. */
  read(position: number): Span | undefined {
    const { head } = this;
    const blockAt = position - (position % BLOCK_BYTES);
    const end = Math.min(head, blockAt + BLOCK_BYTES);
    const slot = this.#slotOf(position);
    const isFull = end === blockAt + BLOCK_BYTES;
    const used = isFull ? Atomics.load(this.#words, WORD.ends + slot) : end - blockAt;
    const at = slot * BLOCK_BYTES;
    const changes = this.#bytes.slice(at + position - blockAt, at + used);
    return this.head < blockAt + this.#bytes.length ? { changes, end } : undefined;
  }

  /**
   * Whether a client's position is still in the ring, and between two changes. Reading from any
   * other would treat the bytes of a key as a header, and so reveal the keys that follow.
   */
  isValid(position: number): boolean {
    if (position > this.head) return false;
    const offset = position % BLOCK_BYTES;
    const block = this.read(position - offset);
    if (block === undefined) return false;
    const reader = new ChangeReader(block.changes);
    while (reader.end < offset) if (!reader.next()) return false;
    return reader.end === offset;
  }

  /** Also keeps the writer recording. Tickets wrap at 2^32. */
  takeTicket(): number {
    const ticket = (Atomics.add(this.#words, WORD.requested, 1) + 1) | 0;
    this.wakeWriter();
    return ticket;
  }

  get lastTicket(): number {
    return Atomics.load(this.#words, WORD.requested);
  }

  /** Completes all tickets up to this one. */
  complete(ticket: number): void {
    Atomics.store(this.#words, WORD.completed, ticket);
  }

  isComplete(ticket: number): boolean {
    return ((Atomics.load(this.#words, WORD.completed) - ticket) | 0) >= 0;
  }

  /** Costs one load unless the writer is recording and asleep. */
  wakeIfAsleep(): void {
    if (this.sleepFlag.take()) this.wakeWriter();
  }

  wakeWriter(): void {
    this.writerWakeups.notify();
  }
}
