/**
 * The packed value of a hash, list, set or sorted set is the number of elements as a
 * little-endian u32, then each element as its length (an unsigned LEB128 varint) and its bytes. A
 * hash has two elements for each field. An element of a sorted set is a score, as a little-endian
 * float64, followed by the member; they are ordered by score, and then by member. An expiring hash
 * has its fields in that form and order, with the deadline in Unix ms, or infinity, as the score.
 * A stream is like a hash that is ordered by field (`streams.ts`).
 */
import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../base/asBuffer.js';
import type { Random } from '../base/random.js';
import { sumOf } from '../base/sum.js';
import { chargeObjects } from '../base/workBudget.js';
import { u32At } from './bytes.js';
import { hasValues, type PackedForm, packedFormOf } from './collections.js';
import { errorOfStatus } from './errors.js';
import { FrameWriter } from './frameWriter.js';
import type { JsonElement } from './http/diagnostics.js';
import { MAX_PART_ELEMENTS } from './parts.js';
import { formatDouble } from './resp/replyWriter.js';
import { STATUS } from './status.js';
import { entryIdOf, SECTION } from './streams.js';
import { PART_HEADER_BYTES } from './wire.js';

const HEADER_BYTES = 4;
const SCORE_BYTES = 8;
const MAX_LENGTH_BYTES = 5;

const hasScores = (type: PackedForm): boolean => type === 'zset' || type === 'expiring hash';

/** Appends an element of the packed form. */
export function writeString(writer: FrameWriter, bytes: Uint8Array, score?: number): void {
  let length = bytes.length + (score === undefined ? 0 : SCORE_BYTES);
  for (; length >= 0x80; length >>>= 7) writer.u8((length & 0x7f) | 0x80);
  writer.u8(length);
  if (score !== undefined) {
    const at = writer.extend(SCORE_BYTES);
    writer.view.setFloat64(at, score, true);
  }
  writer.data(bytes);
}

/** The position of an element, or of a hash's field and its value. It allocates nothing. */
class Cursor {
  /** Of the field, the member or the list's element. */
  start = 0;
  end = 0;
  /** Of a field's value. It ends at `next`. */
  valueStart = 0;
  next = HEADER_BYTES;
  readonly #type: PackedForm;
  readonly #packed: Buffer;

  constructor(type: PackedForm, packed: Buffer) {
    this.#type = type;
    this.#packed = packed;
  }

  get score(): number {
    return this.#packed.readDoubleLE(this.start - SCORE_BYTES);
  }

  /** Of a field, in Unix ms; infinity if it has none. */
  get deadlineMs(): number {
    return this.#type === 'expiring hash' ? this.score : Number.POSITIVE_INFINITY;
  }

  /** Moves to the element at the offset `at`. Returns false if no whole element is there. */
  read(at = this.next): boolean {
    this.next = at;
    if (!this.#readBytes()) return false;
    this.start = this.valueStart + (hasScores(this.#type) ? SCORE_BYTES : 0);
    this.end = this.next;
    return this.start <= this.end && (!hasValues(this.#type) || this.#readBytes());
  }

  #readBytes(): boolean {
    for (let at = 0, length = 0; at < MAX_LENGTH_BYTES; at++) {
      const byte = this.#packed[this.next + at];
      if (byte === undefined) return false;
      length += (byte & 0x7f) * 2 ** (7 * at);
      if (byte >= 0x80) continue;
      this.valueStart = this.next + at + 1;
      this.next = this.valueStart + length;
      return this.next <= this.#packed.length;
    }
    return false;
  }
}

/** The number of elements or fields. Undefined unless the value consists of exactly those. */
function countOf(type: PackedForm, packed: Buffer): number | undefined {
  if (packed.length < HEADER_BYTES) return undefined;
  let count = 0;
  for (const cursor = new Cursor(type, packed); cursor.next < packed.length; count++) {
    if (!cursor.read()) return undefined;
  }
  return packed.readUInt32LE(0) === (hasValues(type) ? 2 * count : count) ? count : undefined;
}

export const jsonOf = (bytes: Buffer) =>
  isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') };

/** Leaves out the header and the groups of a stream. Throws `CorruptError`. */
function* jsonEntries(packed: Buffer): Generator<JsonElement> {
  for (const cursor = new Cursor('stream', packed); cursor.read(); ) {
    const id = entryIdOf(packed.subarray(cursor.start, cursor.end));
    if (id === undefined) continue;
    const strings = packed.subarray(cursor.valueStart, cursor.next);
    const pair = new Cursor('hash', strings);
    const fields = [];
    for (let at = 0; at < strings.length; at = pair.next) {
      if (!pair.read(at)) throw errorOfStatus(STATUS.CORRUPT);
      chargeObjects(1);
      const field = jsonOf(strings.subarray(pair.start, pair.end));
      fields.push({ field, value: jsonOf(strings.subarray(pair.valueStart, pair.next)) });
    }
    yield { value: id, fields };
  }
}

/** All elements of a packed value, as the HTTP API shows them. Throws `CorruptError`. */
export function jsonElements(type: PackedForm, value: Uint8Array): JsonElement[] {
  const packed = asBuffer(value);
  const length = countOf(type, packed);
  if (length === undefined) throw errorOfStatus(STATUS.CORRUPT);
  if (type === 'stream') return [...jsonEntries(packed)];
  const json = (start: number, end: number) => jsonOf(packed.subarray(start, end));
  const cursor = new Cursor(type, packed);
  return Array.from({ length }, () => {
    cursor.read();
    const name = json(cursor.start, cursor.end);
    const expiry = Number.isFinite(cursor.deadlineMs) && { expiry_ms: cursor.deadlineMs };
    if (hasValues(type))
      return { field: name, value: json(cursor.valueStart, cursor.next), ...expiry };
    return type === 'zset' ? { value: name, score: formatDouble(cursor.score) } : { value: name };
  });
}

/** Each member as Latin-1, with its value, its score, or an empty string, and its deadline. */
export function packedElements(type: PackedForm, value: Uint8Array) {
  const packed = asBuffer(value);
  const elements: [member: string, value: string | number, deadlineMs: number][] = [];
  for (const cursor = new Cursor(type, packed); cursor.read(); ) {
    const text = hasValues(type) ? packed.toString('latin1', cursor.valueStart, cursor.next) : '';
    const member = packed.toString('latin1', cursor.start, cursor.end);
    elements.push([member, type === 'zset' ? cursor.score : text, cursor.deadlineMs]);
  }
  return elements;
}

/** The elements from the offset `at` on. `value` and `score` count only if the type has them. */
export function* elementViews(type: PackedForm, bytes: Uint8Array, at = HEADER_BYTES) {
  const packed = asBuffer(bytes);
  const cursor = new Cursor(type, packed);
  for (cursor.next = at; cursor.read(); ) {
    const member = packed.subarray(cursor.start, cursor.end);
    const value = hasValues(type) ? packed.subarray(cursor.valueStart, cursor.next) : member;
    yield { member, value, score: hasScores(type) ? cursor.score : 0 };
  }
}

/** Of an expiring hash, in Unix ms; infinity if no field has a deadline. */
export function firstDeadlineOf(value: Uint8Array): number {
  const cursor = new Cursor('expiring hash', asBuffer(value));
  return cursor.read() ? cursor.deadlineMs : Number.POSITIVE_INFINITY;
}

/** Cuts a packed value into parts (`parts.ts`) of at most `maxBytes`, or of one element. */
export function* splitIntoParts(
  type: PackedForm,
  value: Uint8Array,
  series: Uint8Array,
  maxBytes: number,
): Generator<Uint8Array> {
  const cursor = new Cursor(type, asBuffer(value));
  const roomBytes = maxBytes - PART_HEADER_BYTES - HEADER_BYTES;
  for (let start = 0, end = HEADER_BYTES, count = -1; count !== 0; start += count) {
    const at = end;
    for (count = 0; count < MAX_PART_ELEMENTS && cursor.read(end); count++) {
      if (count > 0 && cursor.next - at > roomBytes) break;
      end = cursor.next;
    }
    const part = new FrameWriter();
    part.data(series);
    part.u32(start);
    if (count > 0) part.u32(hasValues(type) ? 2 * count : count);
    else if (end !== value.length) throw errorOfStatus(STATUS.CORRUPT);
    part.data(value.subarray(at, end));
    yield part.frame();
  }
}

/** Concatenates the elements of packed values. */
export function joinPacked(values: readonly Uint8Array[]): Uint8Array {
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeUInt32LE(sumOf(values, (value) => u32At(value, 0)));
  return Buffer.concat([header, ...values.map((value) => value.subarray(HEADER_BYTES))]);
}

function isSorted(type: PackedForm, packed: Buffer): boolean {
  let previous = Number.NEGATIVE_INFINITY;
  let start = 0;
  let end = 0;
  for (const cursor = new Cursor(type, packed); cursor.read(); { start, end } = cursor) {
    const { score } = cursor;
    if (Number.isNaN(score) || score < previous) return false;
    if (score === previous && packed.compare(packed, start, end, cursor.start, cursor.end) < 0)
      return false;
    previous = score;
  }
  return true;
}

function isSortedWithHeader(packed: Buffer): boolean {
  let hasHeader = false;
  let start = 0;
  let end = 0;
  for (const cursor = new Cursor('stream', packed); cursor.read(); { start, end } = cursor) {
    if (packed.compare(packed, start, end, cursor.start, cursor.end) <= 0) return false;
    hasHeader ||= cursor.end === cursor.start + 1 && packed[cursor.start] === SECTION.header;
  }
  return hasHeader;
}

/** FNV-1a from a random start, as a fraction. Its high bits are the well-mixed ones. */
function hashOf(packed: Buffer, { start, end }: Cursor, seed: number): number {
  let hash = seed;
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ (packed[at] as number), 0x01000193);
  return (Math.imul(hash ^ (hash >>> 16), 0x9e3779b1) >>> 0) / 2 ** 32;
}

/** Uses linear probing in a table of offsets: a string for each name would take far more memory. */
function hasDistinctNames(type: PackedForm, packed: Buffer, count: number, seed: number) {
  const offsets = new Uint32Array(2 * count);
  const cursor = new Cursor(type, packed);
  const other = new Cursor(type, packed);
  for (let at = cursor.next; cursor.read(); at = cursor.next) {
    let slot = Math.floor(hashOf(packed, cursor, seed) * offsets.length);
    for (; offsets[slot] !== 0; slot = (slot + 1) % offsets.length) {
      other.read(offsets[slot]);
      if (packed.compare(packed, other.start, other.end, cursor.start, cursor.end) === 0)
        return false;
    }
    offsets[slot] = at;
  }
  return true;
}

/**
 * Whether `kind` is the encoding byte of a collection, and `value` is not one that commands could
 * have built. It takes eight bytes of memory for each element.
 */
export function isDamagedCollection(random: Random, kind: number, value: Uint8Array): boolean {
  const type = packedFormOf(kind);
  if (type === undefined) return false;
  const packed = asBuffer(value);
  const count = countOf(type, packed);
  if (!count) return true;
  if (type === 'stream') return !isSortedWithHeader(packed);
  if (type !== 'list' && !hasDistinctNames(type, packed, count, random.below(2 ** 31))) return true;
  return hasScores(type) && !isSorted(type, packed);
}
