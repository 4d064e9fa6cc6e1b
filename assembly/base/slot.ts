/**
 * The slots of Redis Cluster: CRC16/XMODEM of the key, or of its non-empty hash tag in braces,
 * modulo 16384, without the database prefix. The CRC uses slicing-by-8: table k holds the CRC of a
 * byte followed by k zero bytes.
 */
import { indexOf } from "./bytes";
import { DATABASES, prefixLength } from "./database";
import { HEADER_BYTES } from "./layout";

export const SLOTS: u32 = 16384;

const TABLES_AT: u32 = HEADER_BYTES;
const TABLE_BYTES: u32 = 512;
const TABLES: u32 = 8;
const POLYNOMIAL: u32 = 0x1021;

const OPEN_BRACE: u32 = 0x7b;
const CLOSE_BRACE: u32 = 0x7d;

export function fillCrcTables(): void {
  for (let byte: u32 = 0; byte < 256; byte++) {
    let crc = byte << 8;
    for (let bit = 0; bit < 8; bit++) {
      crc = crc & 0x8000 ? (crc << 1) ^ POLYNOMIAL : crc << 1;
    }
    storeTable(0, byte, crc);
  }
  for (let table: u32 = 1; table < TABLES; table++) {
    for (let byte: u32 = 0; byte < 256; byte++) {
      const crc = lookUp(table - 1, byte);
      storeTable(table, byte, (crc << 8) ^ lookUp(0, crc >> 8));
    }
  }
}

function storeTable(table: u32, byte: u32, crc: u32): void {
  store<u16>(TABLES_AT + table * TABLE_BYTES + (byte << 1), u16(crc));
}

@inline
function lookUp(table: u32, byte: u32): u32 {
  return u32(load<u16>(TABLES_AT + table * TABLE_BYTES + (byte << 1)));
}

/** The routing slot of all keys of an unsharded database; see `src/base/slot.ts`. */
@inline
export function slotOfDatabase(database: u32): u32 {
  return (2 * database + 1) * (SLOTS / DATABASES / 2);
}

/** The hash slot of a stored key. */
export function slotOf(at: u32, length: u32): u32 {
  const prefix = prefixLength(at, length);
  return slotOfName(at + prefix, length - prefix);
}

export function slotOfName(at: u32, length: u32): u32 {
  let end = at + length;
  const open = indexOf(at, end, OPEN_BRACE);
  const close = indexOf(open, end, CLOSE_BRACE);
  if (close < end && close > open + 1) {
    at = open + 1;
    end = close;
  }
  if (at == end) return 0;
  // Leading zeros do not change the CRC, so they fill up the first word.
  const head = ((end - at - 1) & 7) + 1;
  let crc = crcOfWord(load<u64>(at) << u64(64 - 8 * head));
  for (at += head; at < end; at += 8) crc = crcOfWord(load<u64>(at) ^ u64(bswap<u16>(u16(crc))));
  return crc & (SLOTS - 1);
}

@inline
function crcOfWord(word: u64): u32 {
  const low = u32(word);
  const high = u32(word >> 32);
  return lookUp(7, low & 0xff) ^ lookUp(6, (low >> 8) & 0xff) ^ lookUp(5, (low >> 16) & 0xff)
    ^ lookUp(4, low >> 24) ^ lookUp(3, high & 0xff) ^ lookUp(2, (high >> 8) & 0xff)
    ^ lookUp(1, (high >> 16) & 0xff) ^ lookUp(0, high >> 24);
}
