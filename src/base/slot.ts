/**
 * Maps a key to one of 16384 hash slots exactly as Redis Cluster does, including hash tags.
 *
 *   slot = CRC16/XMODEM(tag) mod 16384
 *
 * The tag is the text between the first `{` of the key and the next `}`, if it is not empty;
 * otherwise it is the whole key. Keys with the same tag share a slot: `{user:7}:cart` and
 * `{user:7}:name`.
 *
 * A key's *routing slot* decides which nodes own it. That is its hash slot, except in an unsharded
 * database, whose keys all have one routing slot. Within a node, only the hash slot is used, so
 * that such a database is spread over arenas and hash trees like any other
 * (docs/internals/cluster.md).
 */
import { DATABASES, databaseOf, isInMask, prefixLength } from './databases.js';

export const SLOTS = 16_384;

const POLYNOMIAL = 0x1021;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

function crcOfByte(byte: number): number {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ POLYNOMIAL : crc << 1;
  return crc & 0xffff;
}

const TABLE = Uint16Array.from({ length: 256 }, (_, byte) => crcOfByte(byte));

/** The CRCs of `table` after one more zero byte. */
function extend(table: Uint16Array): Uint16Array {
  return table.map((crc) => (crc << 8) ^ (TABLE[crc >> 8] as number));
}

const TABLE_1 = extend(TABLE);
const TABLE_2 = extend(TABLE_1);
const TABLE_3 = extend(TABLE_2);

/** CRC16/XMODEM of `bytes[start, end)`, by slicing-by-4: the lookups of a step are independent. */
export function crc16(bytes: Uint8Array, start = 0, end = bytes.length): number {
  let crc = 0;
  let at = start;
  for (; at + 4 <= end; at += 4) {
    crc =
      (TABLE_3[(crc >> 8) ^ (bytes[at] as number)] as number) ^
      (TABLE_2[(crc & 0xff) ^ (bytes[at + 1] as number)] as number) ^
      (TABLE_1[bytes[at + 2] as number] as number) ^
      (TABLE[bytes[at + 3] as number] as number);
  }
  for (; at < end; at++) {
    crc = ((crc << 8) & 0xffff) ^ (TABLE[(crc >> 8) ^ (bytes[at] as number)] as number);
  }
  return crc;
}

/** Index of the first `byte` in `bytes[at, end)`, or `end` if there is none. */
function seek(bytes: Uint8Array, at: number, end: number, byte: number): number {
  let found = at;
  while (found < end && bytes[found] !== byte) found++;
  return found;
}

/** The hash slot of the stored key in `bytes[start, end)`. It is the same in every database. */
export function slotOf(bytes: Uint8Array, start = 0, end = bytes.length): number {
  return slotOfName(bytes, start + prefixLength(bytes, start, end), end);
}

/** The hash slot of a key as an application names it. */
export function slotOfName(bytes: Uint8Array, start = 0, end = bytes.length): number {
  const open = seek(bytes, start, end, OPEN_BRACE);
  const close = seek(bytes, open, end, CLOSE_BRACE);
  const tagged = close < end && close > open + 1;
  const crc = tagged ? crc16(bytes, open + 1, close) : crc16(bytes, start, end);
  return crc % SLOTS;
}

/** The routing slot of an unsharded database. They are far apart, to get different owners. */
export function slotOfDatabase(database: number): number {
  return (2 * database + 1) * (SLOTS / DATABASES / 2);
}

/** The routing slot of the stored key `bytes[start, end)`. `unsharded` is a mask of databases. */
export function routingSlotOf(unsharded: number, bytes: Uint8Array, start = 0, end = bytes.length) {
  const database = unsharded === 0 ? 0 : databaseOf(bytes, start, end);
  return isInMask(unsharded, database) ? slotOfDatabase(database) : slotOf(bytes, start, end);
}

/** The routing slot of the key of `database` with the name `bytes[start, end)`. */
export function routingSlotOfName(
  unsharded: number,
  database: number,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): number {
  return isInMask(unsharded, database) ? slotOfDatabase(database) : slotOfName(bytes, start, end);
}
