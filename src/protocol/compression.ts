/**
 * The format of compressed values (docs/guides/client.md). With `ENCODING_GZIP`, the data of a
 * value is one gzip member. Tags and a type name stay in front of it as they are, so HTTP can pass
 * the data on.
 *
 * Clients compress, so it costs a node nothing; that of WebSocket would, and saves no memory. Every
 * runtime has gzip, whereas not all browsers have Brotli or Zstandard. A bit marks it, because
 * detecting gzip by its first bytes would decompress an archive that a user has stored. Strong
 * values are left out because transactions compare their bytes, messages because Redis subscribers
 * get them too, and siblings because one read could decompress 32 values.
 */
import { MIB } from '../base/sizes.js';
import { u32At } from './bytes.js';
import { taggedValueAt } from './taggedEntry.js';
import type { StoredValue } from './typedValue.js';
import { ENCODING_GZIP, ENCODING_PROTOBUF, TYPE_TAGGED } from './wire.js';

/** No reader decompresses more than this, and so no writer compresses more. */
export const MAX_UNCOMPRESSED_BYTES = 16 * MIB;

/** The length that the trailer of gzip data claims (ISIZE in RFC 1952). Any client can forge it. */
export const uncompressedLength = (data: Uint8Array): number => u32At(data, data.length - 4);

/** The encoding of a plain value or of the value in a tagged entry, and where that starts. */
export function innerValueOf({ value, encoding }: StoredValue): { at: number; encoding: number } {
  const at = encoding === TYPE_TAGGED ? taggedValueAt(value) : 0;
  return { at, encoding: at === 0 ? encoding : (value[at - 1] ?? 0) };
}

export function isCompressed(stored: StoredValue): boolean {
  return (innerValueOf(stored).encoding & ENCODING_GZIP) !== 0;
}

/** The part of a plain value or tagged entry that compression applies to. */
export function dataOf(stored: StoredValue): Uint8Array {
  const { at, encoding } = innerValueOf(stored);
  const hasTypeName = (encoding & ~ENCODING_GZIP) >= ENCODING_PROTOBUF;
  return stored.value.subarray(hasTypeName ? at + 1 + (stored.value[at] ?? 0) : at);
}

/** The compressed form of an uncompressed value or the reverse, given its data in that form. */
export function toggleCompression(stored: StoredValue, data: Uint8Array): StoredValue {
  const { at, encoding } = innerValueOf(stored);
  const dataAt = stored.value.length - dataOf(stored).length;
  if (dataAt === 0) return { value: data, encoding: encoding ^ ENCODING_GZIP };
  const value = new Uint8Array(dataAt + data.length);
  value.set(stored.value.subarray(0, dataAt));
  value.set(data, dataAt);
  if (at === 0) return { value, encoding: encoding ^ ENCODING_GZIP };
  value[at - 1] = encoding ^ ENCODING_GZIP;
  return { value, encoding: TYPE_TAGGED };
}
