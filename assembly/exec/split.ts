/**
 * Partitions the requests of one frame by the arena that holds their key.
 *
 * A node with more memory than one arena can address has several, and a key's slot selects its
 * arena. Parsing a frame in JavaScript costs as much as executing it, and an instance of the core
 * cannot access two memories. Each thread therefore has a splitter: an instance with a small
 * private memory. The host copies a frame in, `split` groups the requests by arena, and the host
 * copies each part to that arena's inbox.
 *
 *   0               ends          4 bytes per arena: the end of its part
 *   TABLES_AT       CRC tables    8 x 256 x 2 bytes
 *   SPLIT_FRAME_AT  frame         frameBytes
 *   targetsAt       targets       one byte per request: its arena
 *   partsAt         parts         frameBytes: the requests grouped by arena, arena 0 first
 *
 * `split` stops before CLEAR, SCAN and malformed input, which the host handles.
 *
 * Slots are those of Redis Cluster: CRC16/XMODEM of the key, or of its non-empty hash tag in
 * braces, modulo 16384, without the database prefix. The CRC uses slicing-by-8: table k holds the
 * CRC of a byte followed by k zero bytes.
 */
import { prefixLength } from "../base/database";
import { BUFFER_ALIGN, alignUp } from "../base/layout";
import { OP_CLEAR, OP_SCAN, REQUEST_HEADER_BYTES } from "../base/wire";
import { slotOfKey } from "../table/evictionWatermark";
import { hasKey } from "../commands/dispatch";
import { isWellFramed, keyAtOf, keyLengthOf, opcodeAt, requestSize } from "../commands/request";

/** An arena index must fit in a byte. */
export const SPLIT_ARENAS_MAX: u32 = 256;
export const SPLIT_FRAME_AT: u32 = 8192;
export const SLOTS: u32 = 16384;
/** Results of `splitStop` for a fully split frame and for a malformed one. */
export const SPLIT_COMPLETE: u32 = 0;
export const SPLIT_MALFORMED: u32 = 0x100;

const TABLES_AT: u32 = 1024;
const TABLE_BYTES: u32 = 512;
const TABLES: u32 = 8;
const POLYNOMIAL: u32 = 0x1021;

const OPEN_BRACE: u32 = 0x7b;
const OPEN_BRACES: u64 = 0x7b7b7b7b7b7b7b7b;
const ONES: u64 = 0x0101010101010101;
const HIGH_BITS: u64 = 0x8080808080808080;

let targetsAt: u32 = 0;
let partsAt: u32 = 0;
let stop: u32 = 0;

/** Lays out a zeroed memory for frames of up to `frameBytes`; returns how long it must be. */
export function splitFormat(frameBytes: u32): u32 {
  targetsAt = alignUp(SPLIT_FRAME_AT + frameBytes, BUFFER_ALIGN);
  partsAt = alignUp(targetsAt + frameBytes / REQUEST_HEADER_BYTES + 1, BUFFER_ALIGN);
  return partsAt + frameBytes;
}

/** Fills the CRC tables. The memory must have the size returned by `splitFormat`. */
export function splitPrepare(): void {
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

/** The offset of the first part. The parts are contiguous. */
export function splitPartsAt(): u32 {
  return partsAt;
}

/** Why the last `split` stopped: SPLIT_COMPLETE, SPLIT_MALFORMED, or the opcode it stopped at. */
export function splitStop(): u32 {
  return stop;
}

/**
 * Splits the first `length` bytes of the frame across `arenas` arenas; returns the bytes consumed.
 * Requests without a key go to arena 0.
 */
export function split(length: u32, arenas: u32): u32 {
  for (let arena: u32 = 0; arena < arenas; arena++) store<u32>(arena << 2, 0);
  const end = SPLIT_FRAME_AT + length;
  let at = SPLIT_FRAME_AT;
  let target = targetsAt;
  stop = SPLIT_COMPLETE;
  while (at < end) {
    stop = reasonToStop(at, end - at);
    if (stop != SPLIT_COMPLETE) break;
    const arena = hasKey(opcodeAt(at)) ? slotOf(keyAtOf(at), keyLengthOf(at)) % arenas : 0;
    const size = requestSize(at);
    store<u8>(target++, u8(arena));
    store<u32>(arena << 2, load<u32>(arena << 2) + size);
    at += size;
  }
  writeParts(at, arenas);
  return at - SPLIT_FRAME_AT;
}

@inline
function reasonToStop(at: u32, remaining: u32): u32 {
  if (!isWellFramed(at, remaining)) return SPLIT_MALFORMED;
  const op = opcodeAt(at);
  return op == OP_SCAN || op == OP_CLEAR ? op : SPLIT_COMPLETE;
}

/** Copies the requests before `end` to their parts, turning the part sizes into end offsets. */
function writeParts(end: u32, arenas: u32): void {
  let next = partsAt;
  for (let arena: u32 = 0; arena < arenas; arena++) {
    const size = load<u32>(arena << 2);
    store<u32>(arena << 2, next);
    next += size;
  }
  let target = targetsAt;
  for (let at = SPLIT_FRAME_AT; at < end;) {
    const size = requestSize(at);
    const part = u32(load<u8>(target++)) << 2;
    const to = load<u32>(part);
    memory.copy(to, at, size);
    store<u32>(part, to + size);
    at += size;
  }
}

/** The slot of the key at `at`. Keys that contain an opening brace take a slower path. */
export function slotOf(at: u32, length: u32): u32 {
  const end = at + length;
  let from = at + prefixLength(at, length);
  let crc: u32 = 0;
  let hasBrace: u64 = 0;
  for (; from + 8 <= end; from += 8) {
    const word = load<u64>(from);
    const masked = word ^ OPEN_BRACES;
    hasBrace |= (masked - ONES) & ~masked & HIGH_BITS;
    crc = crcOfWord(word ^ u64((crc >> 8) | ((crc & 0xff) << 8)));
  }
  for (; from < end; from++) {
    const byte = u32(load<u8>(from));
    hasBrace |= u64(byte == OPEN_BRACE);
    crc = crcOfByte(crc, byte);
  }
  return hasBrace == 0 ? crc & (SLOTS - 1) : slotOfKey(at, length);
}

@inline
function crcOfByte(crc: u32, byte: u32): u32 {
  return ((crc << 8) & 0xffff) ^ lookUp(0, (crc >> 8) ^ byte);
}

@inline
function crcOfWord(word: u64): u32 {
  const low = u32(word);
  const high = u32(word >> 32);
  return lookUp(7, low & 0xff) ^ lookUp(6, (low >> 8) & 0xff) ^ lookUp(5, (low >> 16) & 0xff)
    ^ lookUp(4, low >> 24) ^ lookUp(3, high & 0xff) ^ lookUp(2, (high >> 8) & 0xff)
    ^ lookUp(1, (high >> 16) & 0xff) ^ lookUp(0, high >> 24);
}
