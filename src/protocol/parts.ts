/**
 * The parts in which a collection above the largest value is copied. A GET reads them from a
 * snapshot, and a SET or MERGE writes them. The last has no elements, and makes the others visible.
 * See `docs/internals/formats.md#parts`.
 *
 *   0 series u64 | 8 number of elements in the earlier parts u32 | 12 a packed value
 */

import { u32At } from './bytes.js';
import { collectionTypeOf, hasValues } from './collections.js';
import { requestFrame } from './request.js';
import type { ResponseReader } from './responseReader.js';
import {
  ENCODING_PART,
  FLAG_CURSOR,
  FLAG_EXPIRY,
  FLAG_IF_ABSENT,
  FLAG_PEEK,
  FLAG_TTL,
  FLAG_VERSION,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_GET,
  OP_MERGE,
  OP_SET,
  PART_HEADER_BYTES,
  TYPE_HASH,
  TYPE_MASK,
} from './wire.js';

export const PART_START_AT = 8;
export const MAX_PART_ELEMENTS = 1024;
const GET_FLAGS = FLAG_PEEK | FLAG_CURSOR | FLAG_WITH_META | FLAG_WITH_EXPIRY;
const SET_FLAGS = FLAG_TTL | FLAG_EXPIRY | FLAG_IF_ABSENT | FLAG_WITH_META;
/** The bits of a cursor that hold a rank. */
const RANK_MASK = 0xffff_ffffn;

export function isPart(encoding: number): boolean {
  return encoding > TYPE_HASH && collectionTypeOf(encoding ^ ENCODING_PART) !== undefined;
}

/** Whether a value is a part that does not change its key yet. */
export function isEarlyPart(encoding: number, valueBytes: number): boolean {
  return isPart(encoding) && valueBytes > PART_HEADER_BYTES;
}

export function isPartRequestValid(opcode: number, flags: number, valueBytes: number): boolean {
  if (opcode === OP_GET) return flags === GET_FLAGS;
  if ((opcode !== OP_SET && opcode !== OP_MERGE) || valueBytes < PART_HEADER_BYTES) return false;
  return (flags & ~(opcode === OP_SET ? SET_FLAGS : FLAG_VERSION | FLAG_EXPIRY)) === 0;
}

/** The start of the part that follows an early one. */
export function partEnd(encoding: number, part: Uint8Array): number {
  const strings = u32At(part, PART_HEADER_BYTES);
  const hasPairs = hasValues(collectionTypeOf(encoding & TYPE_MASK));
  return u32At(part, PART_START_AT) + (hasPairs ? strings >>> 1 : strings);
}

/**
 * Reads the part at a cursor, which is 0 at first, whatever the type. A key that is no longer a
 * large collection gets the response of an ordinary peek.
 */
export function readPartRequest(key: Uint8Array, cursor: bigint): Uint8Array {
  const encoding = TYPE_HASH | ENCODING_PART;
  return requestFrame({ id: 0, opcode: OP_GET, flags: GET_FLAGS, encoding, cursor, key });
}

/** The cursor after a response to `readPartRequest`, or 0 if there is nothing more to read. */
export function nextPartCursor(response: ResponseReader): bigint {
  return isPart(response.encoding) ? (response.cursor() ?? 0n) : 0n;
}

/**
 * A MERGE that repeats a part before `start`, without its elements. It adds nothing, and gets OK
 * only if the key's draft has reached `start`. `last` is the last part of the series.
 */
export function probeDraftRequest(
  last: { key: Uint8Array; encoding: number; version: bigint; value: Uint8Array },
  start: number,
): Uint8Array {
  const value = Buffer.alloc(PART_HEADER_BYTES + 1);
  value.set(last.value);
  value.writeUInt32LE(start - 1, PART_START_AT);
  return requestFrame({ ...last, id: 0, opcode: OP_MERGE, flags: FLAG_VERSION, value });
}

/** Frees a snapshot whose remaining parts are not needed. */
export function closeSnapshotRequest(key: Uint8Array, cursor: bigint): Uint8Array {
  return readPartRequest(key, cursor | RANK_MASK);
}
