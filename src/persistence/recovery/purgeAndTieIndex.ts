/**
 * Index of the purges and the ties in a log: the two cases in which a key and a version do not say
 * whether a record is current.
 *
 * Cleanup writes a purge when it drops a key that this node no longer owns. That is not a delete:
 * the key may return later with the same version. So the version alone cannot tell whether a record
 * precedes the purge, and its position in the log is compared too. Files are ordered, and
 * compaction places its output after everything that existed when it started. The version still
 * matters, because concurrent writes to a key may be logged out of order.
 *
 * A tie is a version that has two values in the log (`RecordCursor.isTie`). A location
 * cannot tell those apart, so the disk tier must not use either. Their entries have the offset 0,
 * and so purge nothing. Their hash covers the version too, because a hot key can have very many.
 *
 * The index is an open-addressing hash table. Loaders fill it concurrently in a separate pass,
 * before any lookup.
 *
 *   entry   key hash u32, 0 = empty | key checksum u32 | version u64 |
 *           position of the file in the manifest u32 | offset in the file u32, in units of 8 bytes
 */
import { checksum } from '../format/checksum.js';
import type { RecordCursor } from '../format/record.js';
import { hashKey } from './keyFilter.js';

const ENTRY_WORDS = 6;
/** Slots per purge, to keep probe sequences short. */
const SLOTS_PER_ENTRY = 1.5;

/** A record's file, as its position in the manifest, and its byte offset in that file. */
export interface LogPosition {
  readonly file: number;
  readonly at: number;
}

/** Each thread constructs its own view over the shared buffer. */
export class PurgeAndTieIndex {
  readonly buffer: SharedArrayBuffer;
  readonly #words: Uint32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Uint32Array(buffer);
  }

  /** Allocates an empty index for `count` purges and ties. */
  static create(count: number): PurgeAndTieIndex {
    return new PurgeAndTieIndex(
      new SharedArrayBuffer((Math.ceil(count * SLOTS_PER_ENTRY) + 1) * ENTRY_WORDS * 4),
    );
  }

  /** Adds the cursor's current record, which must be a purge. */
  addPurge(bytes: Uint8Array, cursor: RecordCursor, position: LogPosition): void {
    this.#insert(keyHash(bytes, cursor), bytes, cursor, position);
  }

  /** Adds the cursor's current record, which must be a tie. */
  addTie(bytes: Uint8Array, cursor: RecordCursor): void {
    this.#insert(tieHash(bytes, cursor), bytes, cursor, { file: 0, at: 0 });
  }

  #insert(hash: number, bytes: Uint8Array, cursor: RecordCursor, { file, at }: LogPosition): void {
    const words = this.#words;
    let entry = this.#first(hash);
    while (Atomics.compareExchange(words, entry, 0, hash) !== 0) entry = this.#next(entry);
    const sum = keyChecksum(bytes, cursor);
    words.set([sum, cursor.versionLow(), cursor.versionHigh(), file, at / 8], entry + 1);
  }

  /** Whether the version of the cursor's current record has several values. */
  isTied(bytes: Uint8Array, cursor: RecordCursor): boolean {
    const words = this.#words;
    const hash = tieHash(bytes, cursor);
    for (let entry = this.#first(hash); words[entry] !== 0; entry = this.#next(entry)) {
      if (words[entry] !== hash) continue;
      const [sum, low, high, , at] = words.subarray(entry + 1);
      if (at !== 0 || low !== cursor.versionLow() || high !== cursor.versionHigh()) continue;
      if (sum === keyChecksum(bytes, cursor)) return true;
    }
    return false;
  }

  /** Whether a later purge covers the cursor's current record. */
  isPurged(bytes: Uint8Array, cursor: RecordCursor, position: LogPosition): boolean {
    const words = this.#words;
    const hash = keyHash(bytes, cursor);
    for (let entry = this.#first(hash); words[entry] !== 0; entry = this.#next(entry)) {
      if (words[entry] !== hash || !this.#isAfter(entry, cursor, position)) continue;
      if (words[entry + 1] === keyChecksum(bytes, cursor)) return true;
    }
    return false;
  }

  #isAfter(entry: number, cursor: RecordCursor, { file, at }: LogPosition): boolean {
    const [low = 0, high = 0, purgedIn = 0, purgedAt = 0] = this.#words.subarray(entry + 2);
    const versionHigh = cursor.versionHigh();
    const versionLow = cursor.versionLow();
    if (versionHigh > high || (versionHigh === high && versionLow > low)) return false;
    return purgedIn > file || (purgedIn === file && purgedAt > at / 8);
  }

  #first(hash: number): number {
    return (hash % (this.#words.length / ENTRY_WORDS)) * ENTRY_WORDS;
  }

  #next(entry: number): number {
    return (entry + ENTRY_WORDS) % this.#words.length;
  }
}

const keyHash = (bytes: Uint8Array, { keyAt, valueAt }: RecordCursor): number =>
  hashKey(bytes, keyAt, valueAt) >>> 0 || 1;

const tieHash = (bytes: Uint8Array, cursor: RecordCursor): number =>
  (keyHash(bytes, cursor) ^ hashKey(bytes, cursor.at + 8, cursor.at + 16)) >>> 0 || 1;

const keyChecksum = (bytes: Uint8Array, { keyAt, valueAt }: RecordCursor): number =>
  checksum(bytes.subarray(keyAt, valueAt));
