/**
 * The resident set during recovery: the keys that the node held in memory, each with its size and
 * its rank in the eviction policy. It only chooses which keys are loaded. Their values and versions
 * come from the log alone, so a stale or wrong set cannot bring back an old value.
 *
 * A key that was evicted before the set was saved stays absent, even if there is room for it. A
 * client may have deleted all keys that a scan listed, and no scan lists an evicted key. The keys
 * on the disk tier are in the set for that reason alone, so their entries name no database.
 *
 * It is an open-addressing hash table of key hashes, which the loader threads share.
 *
 *   slot   0 key hash u32, 0 = empty | 4 bytes u32 | 8 rank u8, database u8, is selected u16
 *          12 newest version in the log f32; in the file, a second hash that chooses the slot
 */
import { ALL_DATABASES, databaseOf, type Quota } from '../../base/databases.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import type { DatabaseStats } from '../../store/stats.js';
import type { RecordCursor } from '../format/record.js';
import { hashKey, SECOND_MULTIPLIER } from './keyFilter.js';

export const SLOT_BYTES = 16;
const WORDS = SLOT_BYTES / 4;
const BYTES = 1;
const RANK = 2;
const NEWEST = 3;
const RANKS = 256;
const SELECTED = 1 << 16;
/** No mask of databases has this bit, so such an entry is never selected. */
const NO_DATABASE = 31;
/** The hashes have no secret key, so this bounds the work that colliding keys can cause. */
const MAX_PROBES = 512;
const VERSIONS_PER_MS = 2 ** 22;
/** After each key of a scan's page: its rank u64, and its bytes u32. */
const PAGE_FIELD_BYTES = 12;

/** Can be posted to another thread. All but `slots` is the store's state when it was saved. */
export interface Residents {
  readonly slots: SharedArrayBuffer;
  readonly highestVersion: bigint;
  /** The core's words: the policy that the ranks are from, and the length of LRU's ticks. */
  readonly policy: number | undefined;
  readonly recencyQuantum: number;
  readonly databases: readonly DatabaseStats[];
  /** The mask of the databases of which the log may have evicted keys. Earlier releases omit it. */
  readonly evicting?: number;
}

/** Converts a page of a scan with ranks to entries of the file. */
export function entriesOf(page: Uint8Array): Uint8Array {
  const words = new Int32Array(WORDS * Math.floor(page.length / (2 + PAGE_FIELD_BYTES)));
  let to = 0;
  for (let at = 0; at < page.length; at += PAGE_FIELD_BYTES, to += WORDS) {
    const keyAt = at + 2;
    at = keyAt + u16At(page, at);
    words[to] = hashKey(page, keyAt, at) || 1;
    words[to + BYTES] = u32At(page, at + 8);
    const database = words[to + BYTES] === 0 ? NO_DATABASE : databaseOf(page, keyAt, at);
    words[to + RANK] = (page[at] as number) | (database << 8);
    words[to + NEWEST] = hashKey(page, keyAt, at, SECOND_MULTIPLIER);
  }
  return new Uint8Array(words.buffer, 0, 4 * to);
}

/** Each thread constructs its own view. */
export class ResidentSet {
  readonly #words: Int32Array;
  readonly #floats: Float32Array;
  /** The high and the low half of the set's version. */
  readonly #version: readonly [number, number];

  constructor({ slots, highestVersion }: Residents) {
    [this.#words, this.#floats] = [new Int32Array(slots), new Float32Array(slots)];
    this.#version = [Number(highestVersion >> 32n), Number(highestVersion % 2n ** 32n)];
  }

  /** Adds entries of the file. */
  add(entries: Int32Array): void {
    for (let at = 0; at < entries.length; at += WORDS) {
      const slot = this.#probe(entries[at] ?? 0, entries[at + NEWEST] ?? 0);
      if (slot < 0) continue;
      for (let n = 0; n < NEWEST; n++) this.#words[slot + n] = entries[at + n] ?? 0;
      this.#floats[slot + NEWEST] = Number.NEGATIVE_INFINITY;
    }
  }

  /** The slot that has `hash` or is empty, or -1. */
  #probe(hash: number, secondHash: number): number {
    const words = this.#words;
    let slot = ((secondHash >>> 0) % (words.length / WORDS)) * WORDS;
    for (let n = 0; n < MAX_PROBES; n++, slot = (slot + WORDS) % words.length)
      if (words[slot] === hash || words[slot] === 0) return slot;
    return -1;
  }

  #find(bytes: Uint8Array, { keyAt, valueAt }: RecordCursor): number {
    const hash = hashKey(bytes, keyAt, valueAt) || 1;
    const slot = this.#probe(hash, hashKey(bytes, keyAt, valueAt, SECOND_MULTIPLIER));
    return slot >= 0 && this.#words[slot] === hash ? slot : -1;
  }

  /** A record's version minus the set's. The rounding may make versions equal, but keeps order. */
  #offsetOf(cursor: RecordCursor): number {
    const high = cursor.versionHigh() - this.#version[0];
    return Math.fround(high * 2 ** 32 + (cursor.versionLow() - this.#version[1]));
  }

  /**
   * Notes a record of the log, so that overwritten ones need not be loaded. If loaders race, an
   * older version may win, and more records of that key are loaded. Returns whether the record is
   * newer than the set, or at most a millisecond older.
   */
  note(bytes: Uint8Array, cursor: RecordCursor): boolean {
    const words = this.#words;
    const slot = this.#find(bytes, cursor);
    const offset = this.#offsetOf(cursor);
    if (slot >= 0 && offset >= (this.#floats[slot + NEWEST] ?? 0)) {
      this.#floats[slot + NEWEST] = offset;
      // The value may have grown since the set was saved.
      if (offset > 0) words[slot + BYTES] = Math.max(cursor.size, words[slot + BYTES] ?? 0);
    }
    return offset > -VERSIONS_PER_MS;
  }

  /** Whether a record is the newest of a selected key. */
  isSelected(bytes: Uint8Array, cursor: RecordCursor): boolean {
    const slot = this.#find(bytes, cursor);
    if (slot < 0 || ((this.#words[slot + RANK] ?? 0) & SELECTED) === 0) return false;
    return this.#offsetOf(cursor) >= (this.#floats[slot + NEWEST] ?? 0);
  }

  /** The rank of a record's key: the lowest if it had been evicted, and none if it is new. */
  rankOf(bytes: Uint8Array, cursor: RecordCursor): number | undefined {
    const slot = this.#find(bytes, cursor);
    if (slot >= 0) return (this.#words[slot + RANK] ?? 0) % RANKS;
    return this.#offsetOf(cursor) > 0 ? undefined : 0;
  }

  /** Whether a record is from before the set, and its key was not in memory then. */
  lacks(bytes: Uint8Array, cursor: RecordCursor): boolean {
    return this.#offsetOf(cursor) <= 0 && this.#find(bytes, cursor) < 0;
  }

  clearSelection(): void {
    for (let at = RANK; at < this.#words.length; at += WORDS)
      (this.#words[at] as number) %= SELECTED;
  }

  /**
   * Selects more keys outside the `skipped` databases: first as much of each database as `quotas`
   * gives it, and then of any. Returns false if it has selected none.
   */
  select(budgetBytes: number, skipped: number, quotas: readonly Quota[]): boolean {
    let left = Math.floor(budgetBytes);
    for (const { database, bytes } of quotas)
      left -= this.#selectHighest(Math.min(left, Math.floor(bytes)), (1 << database) & ~skipped);
    return left - this.#selectHighest(left, ALL_DATABASES & ~skipped) < Math.floor(budgetBytes);
  }

  /** Selects the keys of the highest ranks that fit. Returns their bytes. */
  #selectHighest(budgetBytes: number, databases: number): number {
    const words = this.#words;
    const forEachCandidate = (visit: (slot: number, rank: number, bytes: number) => void): void => {
      for (let slot = 0; slot < words.length; slot += WORDS) {
        const word = words[slot + RANK] ?? 0;
        const isInLog = words[slot] !== 0 && Number.isFinite(this.#floats[slot + NEWEST]);
        if (isInLog && word < SELECTED && (databases >> (word >> 8)) & 1)
          visit(slot, word % RANKS, words[slot + BYTES] ?? 0);
      }
    };
    const byRank = new Float64Array(RANKS);
    forEachCandidate((_, rank, bytes) => ((byRank[rank] as number) += bytes));
    let lowest = RANKS - 1;
    let left = budgetBytes;
    while (lowest >= 0 && (byRank[lowest] ?? 0) <= left) left -= byRank[lowest--] ?? 0;
    forEachCandidate((slot, rank, bytes) => {
      if (rank < lowest || (rank === lowest && bytes > left)) return;
      if (rank === lowest) left -= bytes;
      (words[slot + RANK] as number) |= SELECTED;
    });
    return budgetBytes - left;
  }
}
