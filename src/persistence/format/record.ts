/**
 * Record format. A record holds the new state of one key, an edit of a large collection, or the
 * renewal of a large value. The layout is identical to that of the change feed, so the log appends
 * records with a single copy; a test compares the two.
 *
 *    0 size u32, a multiple of 8     4 kind u8     5 encoding u8     6 key length u16
 *    8 version u64                  16 expiry u64, Unix ms, 0 = never
 *   24 value length u32             28 origin u16, 0 = this node    30 tie u16
 *   32 key, value, zero padding
 *
 *   value of an edit   0 ticket u64 | 8 previous version u64 | 16 previous digest u32
 *                      20 new digest u32 | 24 operations
 *   of a renewal       0 ticket u64 | 8 base version u64 | 16 digest u32
 */
import { viewOf } from '../../protocol/bytes.js';
import { isEarlyPart } from '../../protocol/parts.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { RENEWAL_BYTES } from '../../protocol/wire.js';

export const RECORD_HEADER_BYTES = 32;
export const RECORD_ALIGN_BYTES = 8;
export const EDIT_PREVIOUS_VERSION_AT = 8;
export const RENEWAL_BASE_AT = 8;
export const RENEWAL_DIGEST_AT = 16;
/** The core renews no shorter value (`assembly/memory/renewal.ts`). */
export const RENEWAL_MIN_BYTES = 256;
/** The encoding of a purge whose key is a scan's prefix. Earlier releases purge only that key. */
export const PURGE_OF_PREFIX = 1;

/**
 * Record kinds as stored on disk. 0 is the feed's filler and never appears in a log. Only a backup
 * has `strongPut`, a key of the strong keyspace. The last `part` of a collection is a `put`.
 * `positions` has no key, and describes the durable partitions (`wal/positionLog.ts`).
 */
export const KIND = {
  put: 1,
  remove: 2,
  clear: 3,
  footer: 4,
  purge: 5,
  strongPut: 6,
  edit: 7,
  part: 8,
  positions: 9,
  renewal: 10,
} as const;
export type RecordKind = keyof typeof KIND;

/** By stored value. */
const KIND_NAMES = [undefined, ...(Object.keys(KIND) as RecordKind[])];

/** A decoded record. */
export interface LogRecord {
  readonly kind: RecordKind;
  /** Type and encoding of the value, or the target of a clear, as on the wire. */
  readonly encoding: number;
  readonly version: bigint;
  /** Unix milliseconds, 0 for never. */
  readonly expiryMs: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** The record of the item or the part in a response to a peek. The value is a view. */
export function recordOfResponse(key: Uint8Array, response: ResponseReader): LogRecord {
  const { encoding, bytes, bodyAt, bodyEnd } = response;
  const kind = isEarlyPart(encoding, bodyEnd - bodyAt) ? 'part' : 'put';
  const fields = { encoding, version: response.version() ?? 0n, expiryMs: response.expiryMs() };
  return { kind, ...fields, key, value: bytes.subarray(bodyAt, bodyEnd) };
}

/** The renewal of the put of version `base`, from a response that has the digest as its body. */
export function renewalOfResponse(
  key: Uint8Array,
  base: bigint,
  response: ResponseReader,
): LogRecord {
  const value = Buffer.alloc(RENEWAL_BYTES);
  value.writeBigUInt64LE(base, RENEWAL_BASE_AT);
  value.set(response.body(), RENEWAL_DIGEST_AT);
  return { ...recordOfResponse(key, response), kind: 'renewal', value };
}

/** Encoded size of a record, including header and padding. */
export function recordBytes(keyLength: number, valueLength: number): number {
  const bytes = RECORD_HEADER_BYTES + keyLength + valueLength;
  return Math.ceil(bytes / RECORD_ALIGN_BYTES) * RECORD_ALIGN_BYTES;
}

export function encodeRecord(record: LogRecord): Uint8Array<ArrayBuffer> {
  const { key, value } = record;
  const bytes = new Uint8Array(recordBytes(key.length, value.length));
  const view = new DataView(bytes.buffer);
  const keyAt = writeRecordHeader(view, 0, record, key.length, value.length);
  bytes.set(key, keyAt);
  bytes.set(value, keyAt + key.length);
  return bytes;
}

const TWO_32 = 2 ** 32;

export type RecordFields = Omit<LogRecord, 'key' | 'value'>;

/** Writes a record header at `at`. Returns the offset of the key, which the value follows. */
export function writeRecordHeader(
  view: DataView,
  at: number,
  { kind, encoding, version, expiryMs }: RecordFields,
  keyLength: number,
  valueLength: number,
): number {
  view.setUint32(at, recordBytes(keyLength, valueLength), true);
  view.setUint8(at + 4, KIND[kind]);
  view.setUint8(at + 5, encoding);
  view.setUint16(at + 6, keyLength, true);
  view.setBigUint64(at + 8, version, true);
  view.setUint32(at + 16, expiryMs % TWO_32, true);
  view.setUint32(at + 20, Math.floor(expiryMs / TWO_32), true);
  view.setUint32(at + 24, valueLength, true);
  view.setUint32(at + 28, 0, true);
  return at + RECORD_HEADER_BYTES;
}

/**
 * Iterates over consecutive records without copying. The input is untrusted: an invalid record
 * stops the iteration and sets `problem`.
 */
export class RecordCursor {
  kind: RecordKind = 'clear';
  encoding = 0;
  expiryMs = 0;
  /** Offsets and lengths of the current record, its key and its value. */
  at = 0;
  size = 0;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;
  /** Set if the iteration stopped at an invalid record. */
  problem: string | undefined;

  #bytes: Uint8Array = new Uint8Array(0);
  #view = new DataView(this.#bytes.buffer);
  #next = 0;
  #end = 0;

  /** Restarts on the records in `bytes[from, end)`. */
  reset(bytes: Uint8Array, from: number, end: number): void {
    if (bytes !== this.#bytes) this.#view = viewOf(bytes);
    this.#bytes = bytes;
    this.#next = from;
    this.#end = end;
    this.problem = undefined;
  }

  /** Advances to the next record. Returns false at the end or at an invalid record. */
  next(): boolean {
    const at = this.#next;
    const left = this.#end - at;
    if (left === 0) return false;
    if (left < RECORD_HEADER_BYTES) return this.#fail('truncated record');
    const view = this.#view;
    const size = view.getUint32(at, true);
    const kind = KIND_NAMES[view.getUint8(at + 4)];
    const keyLength = view.getUint16(at + 6, true);
    const valueLength = view.getUint32(at + 24, true);
    if (kind === undefined) return this.#fail('unknown record kind');
    const isMisshapen = kind === 'renewal' && valueLength !== RENEWAL_BYTES;
    if (size > left || size !== recordBytes(keyLength, valueLength) || isMisshapen) {
      return this.#fail('inconsistent record lengths');
    }
    this.kind = kind;
    this.encoding = view.getUint8(at + 5);
    this.expiryMs = view.getUint32(at + 16, true) + view.getUint32(at + 20, true) * TWO_32;
    this.at = at;
    this.size = size;
    this.keyAt = at + RECORD_HEADER_BYTES;
    this.keyLength = keyLength;
    this.valueAt = this.keyAt + keyLength;
    this.valueLength = valueLength;
    this.#next = at + size;
    return true;
  }

  #fail(problem: string): false {
    this.problem = problem;
    return false;
  }

  /** A view of the bytes that the offsets refer to. */
  get view(): DataView {
    return this.#view;
  }

  version(): bigint {
    return this.#view.getBigUint64(this.at + 8, true);
  }

  versionHigh(): number {
    return this.#view.getUint32(this.at + 12, true);
  }

  versionLow(): number {
    return this.#view.getUint32(this.at + 8, true);
  }

  /** Overwrites the version and the expiry of the current record, also in its bytes. */
  restamp(versionLow: number, versionHigh: number, expiryMs: number): void {
    this.#view.setUint32(this.at + 8, versionLow, true);
    this.#view.setUint32(this.at + 12, versionHigh, true);
    this.#view.setBigUint64(this.at + 16, BigInt(expiryMs), true);
    this.expiryMs = expiryMs;
  }

  /** Whether this put replaced another value of the same version, which may be in the log too. */
  isTie(): boolean {
    return this.#bytes[this.at + 30] === 1;
  }

  /** Returns a view, not a copy. */
  key(): Uint8Array {
    return this.#bytes.subarray(this.keyAt, this.valueAt);
  }

  /** Returns a view, not a copy. */
  value(): Uint8Array {
    return this.#bytes.subarray(this.valueAt, this.valueAt + this.valueLength);
  }
}
