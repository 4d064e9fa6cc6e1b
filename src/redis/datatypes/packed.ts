/**
 * The value of a hash, list, set or sorted set: the number of elements as a little-endian u32, then
 * each element as its length (an unsigned LEB128 varint) and its bytes. Commands edit these bytes
 * directly, because decoding a collection into objects is many times slower.
 *
 * A merged backup can store any bytes under a collection's type, so every read checks its bounds.
 * Every step and every copy is charged to the running budget of work.
 */

import { copyInto } from '../../base/byteRanges.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { type Ranges, ReplyError, ranges } from '../../protocol/resp/reply.js';
import { mapKeyOf } from '../../base/mapKey.js';

/** The offset of the first element. */
export const HEADER_BYTES = 4;
export const CORRUPT = 'ERR the stored collection is corrupt';
export const TOO_LARGE = 'ERR the value would exceed the maximum value size';

const MAX_LENGTH_BYTES = 5;
/** Below this length, a loop is faster than a call into the runtime. */
const SHORT_BYTES = 48;

/** A collection without elements. It is never stored. */
export const EMPTY_PACKED: Buffer = Buffer.alloc(HEADER_BYTES);

/** The number of elements, in constant time. */
export function countOf(packed: Buffer): number {
  if (packed.length < HEADER_BYTES) throw new ReplyError(CORRUPT);
  const count = packed.readUInt32LE(0);
  if (count > packed.length - HEADER_BYTES) throw new ReplyError(CORRUPT);
  return count;
}

/** Iterates over the elements without allocating. It starts before the first one. */
export class Cursor {
  readonly packed: Buffer;
  readonly count: number;
  /** The position of the current element. */
  index = -1;
  /** The offset of the current element's length prefix. */
  offset = HEADER_BYTES;
  /** The offset of the current element's bytes. */
  start = HEADER_BYTES;
  /** The offset of the next element. */
  end = HEADER_BYTES;

  constructor(packed: Buffer) {
    this.packed = packed;
    this.count = countOf(packed);
  }

  /** Returns false after the last element, where all three offsets are the length of the value. */
  next(): boolean {
    chargeWork(COST.step);
    const { packed } = this;
    let at = this.end;
    this.offset = at;
    if (at === packed.length) {
      if (this.index < this.count - 1) throw new ReplyError(CORRUPT);
      this.index = this.count;
      this.start = at;
      return false;
    }
    let byte = packed[at++] as number;
    let length = byte & 0x7f;
    for (let scale = 0x80; byte >= 0x80; scale *= 0x80) {
      if (at === packed.length || at - this.offset === MAX_LENGTH_BYTES) {
        throw new ReplyError(CORRUPT);
      }
      byte = packed[at++] as number;
      length += (byte & 0x7f) * scale;
    }
    if (at + length > packed.length || ++this.index >= this.count) throw new ReplyError(CORRUPT);
    this.start = at;
    this.end = at + length;
    return true;
  }

  /** Moves to an element that must exist, such as the value after a field. */
  advance(): this {
    if (!this.next()) throw new ReplyError(CORRUPT);
    return this;
  }

  /** Moves forward to `index`, which may be `count`. */
  seek(index: number): this {
    while (this.index < index && this.next());
    return this;
  }

  /** Moves to the next element that equals `bytes`. */
  find(bytes: Uint8Array): boolean {
    while (this.next()) if (this.equals(bytes)) return true;
    return false;
  }

  equals(bytes: Uint8Array): boolean {
    const { packed, start, end } = this;
    if (end - start !== bytes.length) return false;
    chargeWork(COST.step + bytes.length * COST.byte);
    // Names tend to share a prefix, so compare from the end.
    const stop = Math.max(0, bytes.length - SHORT_BYTES);
    for (let at = bytes.length - 1; at >= stop; at--) {
      if (packed[start + at] !== bytes[at]) return false;
    }
    return stop === 0 || packed.compare(bytes, 0, stop, start, start + stop) === 0;
  }

  /** A view of the current element. */
  bytes(): Buffer {
    return this.packed.subarray(this.start, this.end);
  }

  mapKey(): string {
    return mapKeyOf(this.packed, this.start, this.end);
  }
}

/**
 * The starts and ends of the cursor's next `count` elements, or of those among them that `keep`
 * accepts. They take at most eight times the size of the collection.
 */
export function boundsOf<C extends Cursor>(
  cursor: C,
  count = cursor.count,
  keep?: (cursor: C) => boolean,
): Uint32Array {
  chargeWork(count * COST.step);
  const bounds = new Uint32Array(2 * count);
  let at = 0;
  for (let left = count; left > 0; left--) {
    cursor.advance();
    if (keep?.(cursor) === false) continue;
    bounds[at++] = cursor.start;
    bounds[at++] = cursor.end;
  }
  // A whole collection must end with its last element.
  if (cursor.index === cursor.count - 1) cursor.next();
  return at === bounds.length ? bounds : bounds.subarray(0, at);
}

/** Reverses the order of the elements in place. */
export function reverseBounds(bounds: Uint32Array): Uint32Array {
  bounds.reverse();
  for (let at = 0; at < bounds.length; at += 2) {
    const end = bounds[at] as number;
    bounds[at] = bounds[at + 1] as number;
    bounds[at + 1] = end;
  }
  return bounds;
}

/** Like `ranges`, and charges for writing the reply. Only a sorted set has scores. */
export function elementsReply(
  shape: Ranges['shape'],
  packed: Buffer,
  bounds: Uint32Array,
  hasScores = false,
): Ranges {
  chargeWork((bounds.length / 2) * (4 * COST.step + (hasScores ? 2 * COST.number : 0)));
  return ranges(shape, packed, bounds, hasScores);
}

/** A copy with only the elements at the positions `from` up to but excluding `to`. */
export function slice(packed: Buffer, from: number, to: number): Buffer {
  const cursor = new Cursor(packed);
  const start = cursor.seek(from).offset;
  const end = cursor.seek(to).offset;
  chargeWork(COST.object + (end - start) * COST.byte);
  const result = Buffer.allocUnsafe(HEADER_BYTES + end - start);
  copyInto(result, result.writeUInt32LE(to - from, 0), packed, start, end);
  return result;
}

/** The elements of all `parts` in one value. A single part is not copied. */
export function concatenate(parts: readonly Buffer[]): Buffer {
  if (parts.length <= 1) return parts[0] ?? EMPTY_PACKED;
  const size = parts.reduce((sum, { length }) => sum + length - HEADER_BYTES, HEADER_BYTES);
  chargeWork(parts.length * COST.object + size * COST.byte);
  const result = Buffer.allocUnsafe(size);
  let [count, at] = [0, HEADER_BYTES];
  for (const part of parts) {
    count += countOf(part);
    at = copyInto(result, at, part, HEADER_BYTES, part.length);
  }
  result.writeUInt32LE(count, 0);
  return result;
}

export function pack(elements: readonly Uint8Array[]): Buffer {
  return splice(EMPTY_PACKED, HEADER_BYTES, HEADER_BYTES, 0, elements);
}

/** Replaces the `removed` elements between the byte offsets `from` and `to` with `inserted`. */
export interface Edit {
  readonly from: number;
  readonly to: number;
  readonly removed: number;
  readonly inserted: readonly Uint8Array[];
}

/** A copy with one `Edit`. */
export function splice(
  packed: Buffer,
  from: number,
  to: number,
  removed: number,
  inserted: readonly Uint8Array[] = [],
): Buffer {
  return applyEdits(packed, [{ from, to, removed, inserted }]);
}

/** A copy with all `edits`, which are in ascending order and do not overlap. */
export function applyEdits(packed: Buffer, edits: readonly Edit[]): Buffer {
  let count = countOf(packed);
  let size = packed.length;
  for (const { from, to, removed, inserted } of edits) {
    chargeWork(COST.object + inserted.length * 5 * COST.step);
    count += inserted.length - removed;
    size -= to - from;
    for (const { length } of inserted) size += prefixBytes(length) + length;
  }
  chargeWork(size * COST.byte);
  const result = Buffer.allocUnsafe(size);
  let written = result.writeUInt32LE(count, 0);
  let read = HEADER_BYTES;
  for (const { from, to, inserted } of edits) {
    written += packed.copy(result, written, read, from);
    for (const element of inserted) written = writeElement(result, written, element);
    read = to;
  }
  written += packed.copy(result, written, read);
  // Uninitialized memory must never reach a client.
  if (written !== size) throw new RangeError('edits of a collection overlap or are out of order');
  return result;
}

function prefixBytes(length: number): number {
  let bytes = 1;
  for (let rest = length; rest >= 0x80; rest >>>= 7) bytes++;
  return bytes;
}

function writeElement(target: Buffer, offset: number, element: Uint8Array): number {
  let at = offset;
  let rest = element.length;
  for (; rest >= 0x80; rest >>>= 7) target[at++] = (rest & 0x7f) | 0x80;
  target[at++] = rest;
  target.set(element, at);
  return at + element.length;
}
