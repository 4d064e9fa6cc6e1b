/**
 * File footer: statistics about a file's records, used to plan recovery and compaction without
 * scanning the file. It is stored as the only record of the last block.
 *
 *    0 records u32       4 puts u32          8 removes u32       12 clears u32
 *   16 bytes of writes u64                  24 lowest version of a write u64, 0 = none
 *   32 highest version u64
 *   40 age histogram: base u64, Unix ms     48 bucket width u64, ms
 *   56 bytes per bucket, 64 × u32
 *  312 highest version of a clear, for each target, 17 × u64, 0 = none
 *  448 edits u32       452 parts u32       456 ties u32        460 positions u32
 *  464 renewals u32
 *
 * The writes are the puts, removes and edits. The parts of collections are also among those: the
 * last one is a put, and the others count as edits. The records of positions count nowhere else.
 * Renewals are no writes, because they take no memory when they are loaded.
 */
import { CLEAR_TARGETS, higherVersion, NO_CLEARS } from '../../base/databases.js';
import { u64Of } from '../../protocol/bytes.js';
import { isPart } from '../../protocol/parts.js';
import { AGE_BUCKETS, AgeHistogram } from './ageHistogram.js';
import { EARLIER_FOOTER_BYTES, upgradeFooter } from './earlierLayouts.js';
import type { RecordCursor } from './record.js';

const BUCKETS_AT = 56;
const CLEARS_AT = BUCKETS_AT + AGE_BUCKETS * 4;
const EDITS_AT = CLEARS_AT + CLEAR_TARGETS * 8;
const PARTS_AT = EDITS_AT + 4;
const TIES_AT = PARTS_AT + 4;
const POSITIONS_AT = TIES_AT + 4;
const RENEWALS_AT = POSITIONS_AT + 4;
export const FOOTER_BYTES = RENEWALS_AT + 4;
const U32_MAX = 2 ** 32 - 1;

export class Footer {
  records = 0;
  puts = 0;
  removes = 0;
  edits = 0;
  parts = 0;
  ties = 0;
  positions = 0;
  renewals = 0;
  clears = 0;
  /** Total size of the writes, including headers. */
  bytes = 0;
  clearVersions = NO_CLEARS;
  readonly ages = new AgeHistogram();
  // Versions are kept as two 32-bit halves to avoid a BigInt allocation per record.
  #minHigh = U32_MAX;
  #minLow = U32_MAX;
  #maxHigh = 0;
  #maxLow = 0;

  get writes(): number {
    return this.puts + this.removes + this.edits;
  }

  /** Not stored: derived from the other counts. */
  get purges(): number {
    return this.records - this.writes - this.clears - this.renewals;
  }

  /** The lowest version of a write, or 0 if there is none. */
  get minVersion(): bigint {
    return this.writes === 0 ? 0n : u64Of(this.#minLow, this.#minHigh);
  }

  /** The highest version of any record, or 0 if there is none. */
  get maxVersion(): bigint {
    return u64Of(this.#maxLow, this.#maxHigh);
  }

  /** Accounts for the cursor's current record. */
  add(cursor: RecordCursor): void {
    const { kind } = cursor;
    if (kind === 'positions') this.positions++;
    if (kind === 'footer' || kind === 'positions') return;
    const high = cursor.versionHigh();
    const low = cursor.versionLow();
    this.records++;
    this.#updateMax(high, low);
    if (kind === 'renewal') this.renewals++;
    if (kind === 'purge' || kind === 'renewal') return;
    if (kind === 'clear') {
      this.clears++;
      this.clearVersions = this.clearVersions.map((version, target) =>
        target === cursor.encoding ? higherVersion(version, cursor.version()) : version,
      );
      return;
    }
    if (kind === 'put' || kind === 'strongPut') this.puts++;
    else if (kind === 'edit' || kind === 'part') this.edits++;
    else this.removes++;
    if (isPart(cursor.encoding)) this.parts++;
    if (cursor.isTie()) this.ties++;
    this.#updateMin(high, low);
    this.bytes += cursor.size;
    this.ages.add(versionTimeMs(high, low), cursor.size);
  }

  #updateMax(high: number, low: number): void {
    if (high < this.#maxHigh || (high === this.#maxHigh && low <= this.#maxLow)) return;
    this.#maxHigh = high;
    this.#maxLow = low;
  }

  #updateMin(high: number, low: number): void {
    if (high > this.#minHigh || (high === this.#minHigh && low >= this.#minLow)) return;
    this.#minHigh = high;
    this.#minLow = low;
  }

  encode(): Uint8Array<ArrayBuffer> {
    const bytes = new Uint8Array(FOOTER_BYTES);
    const view = new DataView(bytes.buffer);
    const { ages } = this;
    [this.records, this.puts, this.removes, this.clears].forEach((count, index) => {
      view.setUint32(index * 4, count, true);
    });
    const times = [BigInt(ages.baseMs), BigInt(ages.bucketMs)];
    const long = [BigInt(this.bytes), this.minVersion, this.maxVersion, ...times];
    long.forEach((value, index) => {
      view.setBigUint64(16 + index * 8, value, true);
    });
    ages.bytes.forEach((count, bucket) => {
      view.setUint32(BUCKETS_AT + bucket * 4, Math.min(count, U32_MAX), true);
    });
    this.clearVersions.forEach((version, target) => {
      view.setBigUint64(CLEARS_AT + target * 8, version, true);
    });
    view.setUint32(EDITS_AT, this.edits, true);
    view.setUint32(PARTS_AT, this.parts, true);
    view.setUint32(TIES_AT, this.ties, true);
    view.setUint32(POSITIONS_AT, this.positions, true);
    view.setUint32(RENEWALS_AT, this.renewals, true);
    return bytes;
  }

  /** Returns undefined if no release has written a footer of that length. */
  static decode(stored: Uint8Array): Footer | undefined {
    const isEarlier = EARLIER_FOOTER_BYTES.includes(stored.length);
    const bytes = isEarlier ? upgradeFooter(stored, FOOTER_BYTES) : stored;
    if (bytes.length !== FOOTER_BYTES) return undefined;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const word = (at: number): number => view.getUint32(at, true);
    const long = (at: number): number => Number(view.getBigUint64(at, true));
    const footer = new Footer();
    footer.records = word(0);
    footer.puts = word(4);
    footer.removes = word(8);
    footer.clears = word(12);
    footer.edits = word(EDITS_AT);
    footer.parts = word(PARTS_AT);
    footer.ties = word(TIES_AT);
    footer.positions = word(POSITIONS_AT);
    footer.renewals = word(RENEWALS_AT);
    footer.bytes = long(16);
    if (footer.writes > 0) footer.#updateMin(word(28), word(24));
    footer.#updateMax(word(36), word(32));
    footer.clearVersions = NO_CLEARS.map((_, n) => view.getBigUint64(CLEARS_AT + n * 8, true));
    const buckets = Array.from({ length: AGE_BUCKETS }, (_, bucket) =>
      word(BUCKETS_AT + bucket * 4),
    );
    footer.ages.restore(long(40), long(48), buckets);
    return footer;
  }
}

/** Extracts the Unix time in milliseconds, which is above the version's 22 counter bits. */
function versionTimeMs(high: number, low: number): number {
  return high * 2 ** 10 + (low >>> 22);
}
