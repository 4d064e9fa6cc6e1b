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
import { AGE_BUCKETS, AGE_FIGURES, AgeHistogram } from './ageHistogram.js';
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

/** The figures of a footer in memory. A version takes two, to avoid a BigInt for each record. */
const RECORDS = 0;
const PUTS = 1;
const REMOVES = 2;
const EDITS = 3;
const PARTS = 4;
const TIES = 5;
const POSITIONS = 6;
const RENEWALS = 7;
const CLEARS = 8;
const BYTES = 9;
const MIN_VERSION = 10;
const MAX_VERSION = 12;
const FIGURES = 14;

export const FOOTER_STATE_BYTES = 8 * (FIGURES + AGE_FIGURES + CLEAR_TARGETS);

export class Footer {
  /** All of its state, which threads may share. Zeros are an empty footer. */
  readonly state: Uint8Array;
  readonly ages: AgeHistogram;
  readonly #figures: Float64Array;
  readonly #clearVersions: BigUint64Array;

  constructor(state: Uint8Array = new Uint8Array(FOOTER_STATE_BYTES)) {
    const { buffer, byteOffset } = state;
    const agesAt = byteOffset + 8 * FIGURES;
    this.state = state;
    this.#figures = new Float64Array(buffer, byteOffset, FIGURES);
    this.ages = new AgeHistogram(new Float64Array(buffer, agesAt, AGE_FIGURES));
    this.#clearVersions = new BigUint64Array(buffer, agesAt + 8 * AGE_FIGURES, CLEAR_TARGETS);
  }

  #get(figure: number): number {
    return this.#figures[figure] as number;
  }

  #count(figure: number, amount = 1): void {
    this.#figures[figure] = this.#get(figure) + amount;
  }

  get records(): number {
    return this.#get(RECORDS);
  }

  get puts(): number {
    return this.#get(PUTS);
  }

  get removes(): number {
    return this.#get(REMOVES);
  }

  get edits(): number {
    return this.#get(EDITS);
  }

  get parts(): number {
    return this.#get(PARTS);
  }

  get ties(): number {
    return this.#get(TIES);
  }

  get positions(): number {
    return this.#get(POSITIONS);
  }

  get renewals(): number {
    return this.#get(RENEWALS);
  }

  get clears(): number {
    return this.#get(CLEARS);
  }

  /** Total size of the writes, including headers. */
  get bytes(): number {
    return this.#get(BYTES);
  }

  get clearVersions(): readonly bigint[] {
    return [...this.#clearVersions];
  }

  get writes(): number {
    return this.puts + this.removes + this.edits;
  }

  /** Not stored: derived from the other counts. */
  get purges(): number {
    return this.records - this.writes - this.clears - this.renewals;
  }

  /** The lowest version of a write, or 0 if there is none. */
  get minVersion(): bigint {
    return this.#versionAt(MIN_VERSION);
  }

  /** The highest version of any record, or 0 if there is none. */
  get maxVersion(): bigint {
    return this.#versionAt(MAX_VERSION);
  }

  /** Accounts for the cursor's current record. */
  add(cursor: RecordCursor): void {
    const { kind } = cursor;
    if (kind === 'positions') this.#count(POSITIONS);
    if (kind === 'footer' || kind === 'positions') return;
    const high = cursor.versionHigh();
    const low = cursor.versionLow();
    this.#count(RECORDS);
    if (this.#compare(MAX_VERSION, high, low) < 0) this.#setVersion(MAX_VERSION, high, low);
    if (kind === 'renewal') this.#count(RENEWALS);
    if (kind === 'purge' || kind === 'renewal') return;
    if (kind === 'clear') {
      const versions = this.#clearVersions;
      this.#count(CLEARS);
      versions[cursor.encoding] = higherVersion(versions[cursor.encoding] ?? 0n, cursor.version());
      return;
    }
    if (this.#compare(MIN_VERSION, high, low) > 0 || this.writes === 0)
      this.#setVersion(MIN_VERSION, high, low);
    if (kind === 'put' || kind === 'strongPut') this.#count(PUTS);
    else this.#count(kind === 'edit' || kind === 'part' ? EDITS : REMOVES);
    if (isPart(cursor.encoding)) this.#count(PARTS);
    if (cursor.isTie()) this.#count(TIES);
    this.#count(BYTES, cursor.size);
    this.ages.add(versionTimeMs(high, low), cursor.size);
  }

  /** Positive if the version at `figure` is the higher one. */
  #compare(figure: number, high: number, low: number): number {
    return this.#get(figure) - high || this.#get(figure + 1) - low;
  }

  #setVersion(figure: number, high: number, low: number): void {
    this.#figures[figure] = high;
    this.#figures[figure + 1] = low;
  }

  #versionAt(figure: number): bigint {
    return u64Of(this.#get(figure + 1), this.#get(figure));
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
    const counts = [0, 4, 8, EDITS_AT, PARTS_AT, TIES_AT, POSITIONS_AT, RENEWALS_AT, 12].map(word);
    footer.#figures.set([...counts, long(16)]);
    if (footer.writes > 0) footer.#setVersion(MIN_VERSION, word(28), word(24));
    footer.#setVersion(MAX_VERSION, word(36), word(32));
    footer.#clearVersions.set(NO_CLEARS.map((_, n) => view.getBigUint64(CLEARS_AT + n * 8, true)));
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
