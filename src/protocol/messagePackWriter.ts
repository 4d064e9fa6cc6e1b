/** Writes the MessagePack tokens of JSON's types in their shortest form, as msgpackr does. */
import type { FrameWriter } from './frameWriter.js';
import { maxTextBytes, writeText } from './text.js';

const NIL = 0xc0;
const FALSE = 0xc2;
const TRUE = 0xc3;
const FLOAT_64 = 0xcb;
/** Each is followed by the types with twice and four times as many bytes. */
const UINT_8 = 0xcc;
const INT_8 = 0xd0;
const STRING_8 = 0xd9;
const FIXED_STRING = 0xa0;
const MAX_HEADER_BYTES = 5;

/** The type of up to 15 elements, and that with a length of two bytes. */
export const ARRAY = { fixed: 0x90, sized: 0xdc } as const;
export const MAP = { fixed: 0x80, sized: 0xde } as const;

/** Writes a type at `at`, followed by an integer of 1, 2 or 4 bytes. */
function putSized({ view }: FrameWriter, at: number, type: number, value: number, bytes: number) {
  view.setUint8(at, type);
  if (bytes === 1) view.setUint8(at + 1, value);
  else if (bytes === 2) view.setUint16(at + 1, value);
  else view.setUint32(at + 1, value);
}

const bytesOf = (unsigned: number): number => (unsigned < 0x100 ? 1 : unsigned < 0x1_0000 ? 2 : 4);

export function writeConstant(writer: FrameWriter, value: boolean | null): void {
  writer.u8(value === null ? NIL : value ? TRUE : FALSE);
}

export function writeNumber(writer: FrameWriter, value: number): void {
  if (value >>> 0 !== value && (value | 0) !== value) {
    const at = writer.extend(9);
    writer.view.setUint8(at, FLOAT_64);
    writer.view.setFloat64(at + 1, value);
  } else if (value >= -0x20 && value < 0x80) writer.u8(value);
  else {
    const bytes = bytesOf(value < 0 ? -2 * value - 1 : value);
    const type = (value < 0 ? INT_8 : UINT_8) + (bytes >> 1);
    putSized(writer, writer.extend(1 + bytes), type, value, bytes);
  }
}

/** Starts an `ARRAY` or a `MAP`. */
export function writeCount(writer: FrameWriter, kind: typeof ARRAY | typeof MAP, count: number) {
  const bytes = Math.max(2, bytesOf(count));
  if (count < 0x10) writer.u8(kind.fixed | count);
  else putSized(writer, writer.extend(1 + bytes), kind.sized + (bytes >> 2), count, bytes);
}

const headerBytesOf = (length: number): number => (length < 0x20 ? 1 : 1 + bytesOf(length));

/** Most strings are keys and names. Returns false, having appended nothing, for others. */
export function writeShortAscii(writer: FrameWriter, text: string): boolean {
  const { length } = text;
  if (length >= 0x20) return false;
  const at = writer.extend(1 + length);
  const { bytes } = writer;
  let allBits = 0;
  bytes[at] = FIXED_STRING | length;
  for (let n = 0; n < length; n++) {
    const unit = text.charCodeAt(n);
    allBits |= unit;
    bytes[at + 1 + n] = unit;
  }
  if (allBits > 0x7f) writer.truncate(at);
  return allBits <= 0x7f;
}

export function writeString(writer: FrameWriter, text: string): void {
  writer.reserve(MAX_HEADER_BYTES + maxTextBytes(text));
  const { at, bytes } = writer;
  // The text moves if it is not ASCII, and turns out to need a longer header.
  const textAt = at + headerBytesOf(text.length);
  const length = writeText(bytes, textAt, text) - textAt;
  const headerBytes = headerBytesOf(length);
  if (at + headerBytes !== textAt) bytes.copyWithin(at + headerBytes, textAt, textAt + length);
  writer.extend(headerBytes + length);
  if (headerBytes === 1) bytes[at] = FIXED_STRING | length;
  else putSized(writer, at, STRING_8 + ((headerBytes - 1) >> 1), length, headerBytes - 1);
}
