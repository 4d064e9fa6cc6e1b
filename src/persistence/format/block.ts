/**
 * Block format. A block is the unit of writing, checksumming and encryption: a header followed by
 * complete records. Blocks have variable length and are contiguous in the file.
 *
 *    0 crc32c u32       of the rest of the block, seeded with the file's seed xor the block offset
 *    4 magic u32        for resynchronizing after a damaged block
 *    8 bytes u32        length after the header, a multiple of 8
 *   12 number u32       0, 1, 2, ... within the file; the nonce if the file is encrypted
 *   16 synced u32       file offset up to which data was durable when this block was built
 *   20 records u32      record count
 *   24 flags u16        bit 0: last block of the file; its only record is the footer
 *                       bit 1: the block does not end at a cut, and counts only if a later one does
 *   26 zeros
 *   28 early parts u32  records that are no items yet (`protocol/parts.ts`), and a backup's removes
 *   32 records; if encrypted, the AES-256-GCM ciphertext and its 16-byte tag
 *
 * Because the seed includes the offset, a misdirected write or a stale block from another file
 * fails the checksum.
 */

import { type FileCipher, TAG_BYTES } from '../disk/encryption.js';
import { checksum } from './checksum.js';

export const BLOCK_HEADER_BYTES = 32;
/** "OBLK" in little-endian order. */
export const BLOCK_MAGIC = 0x4b4c424f;
/** Marks the footer block. */
export const FLAG_LAST = 1 << 0;
/** Marks a block whose end may be within a transaction. */
export const FLAG_CONTINUED = 1 << 1;
const KNOWN_FLAGS = FLAG_LAST | FLAG_CONTINUED;
/** Alignment of all blocks and records in a file. */
export const ALIGN_BYTES = 8;
/** Disks write, and lose, multiples of this. */
export const SECTOR_BYTES = 512;

/** Header fields, as indexes of 32-bit words. */
const CHECKSUM = 0;
const MAGIC = 1;
const BYTES = 2;
const NUMBER = 3;
const SYNCED = 4;
const RECORDS = 5;
const FLAGS = 6;
const EARLY_PARTS = 7;
const WORD_BYTES = 4;

export interface BlockHeader {
  /** Length after the header: the records, plus the tag if encrypted. */
  readonly bytes: number;
  readonly number: number;
  readonly synced: number;
  readonly records: number;
  readonly earlyParts: number;
  readonly flags: number;
}

/** The start must be 4-byte aligned. */
function wordsOf(bytes: Uint8Array, at: number, count: number): Uint32Array {
  return new Uint32Array(bytes.buffer, bytes.byteOffset + at, count);
}

/**
 * Completes the block at `at`, whose records are already in place: writes the header, encrypts if
 * there is a cipher, and writes the checksum. `offset` is the block's position in the file.
 */
export function finalizeBlock(
  bytes: Uint8Array,
  at: number,
  header: BlockHeader,
  seed: number,
  offset: number,
  cipher?: FileCipher,
): void {
  const words = wordsOf(bytes, at, BLOCK_HEADER_BYTES / WORD_BYTES);
  words[MAGIC] = BLOCK_MAGIC;
  words[BYTES] = header.bytes;
  words[NUMBER] = header.number;
  words[SYNCED] = header.synced;
  words[RECORDS] = header.records;
  words[FLAGS] = header.flags;
  words[EARLY_PARTS] = header.earlyParts;
  const from = at + BLOCK_HEADER_BYTES;
  const end = from + header.bytes;
  cipher?.encrypt(bytes, at, from, end - TAG_BYTES, header.number);
  words[CHECKSUM] = checksum(bytes.subarray(at + WORD_BYTES, end), seedAt(seed, offset));
}

function seedAt(seed: number, offset: number): number {
  return (seed ^ offset) >>> 0;
}

/**
 * Returns the total length of the block at `at`, or 0 if the header is implausible. Requires
 * `BLOCK_HEADER_BYTES` readable bytes. The result is unverified until the checksum is checked.
 */
export function blockLength(bytes: Uint8Array, at: number): number {
  const words = wordsOf(bytes, at, BLOCK_HEADER_BYTES / WORD_BYTES);
  const length = words[BYTES] ?? 0;
  if (words[MAGIC] !== BLOCK_MAGIC || length % ALIGN_BYTES !== 0) return 0;
  return length + BLOCK_HEADER_BYTES;
}

/**
 * Whether a block with a wrong checksum is known to have ended its batch, because the damage is not
 * in its flags. The caller has found its length to be right.
 */
export function hasEndedBatch(block: Uint8Array, seed: number, offset: number): boolean {
  // The loss of a sector that begins within the header leaves its length, and clears its flags.
  const sectorAt = SECTOR_BYTES - (offset % SECTOR_BYTES);
  const sector = block.subarray(sectorAt, sectorAt + SECTOR_BYTES);
  if (sectorAt < BLOCK_HEADER_BYTES && sector.every((byte) => byte === 0)) return false;
  const copy = Uint8Array.from(block);
  const words = wordsOf(copy, 0, BLOCK_HEADER_BYTES / WORD_BYTES);
  if (words[FLAGS] !== 0) return false;
  words[FLAGS] = FLAG_CONTINUED;
  return typeof verifyBlock(copy, 0, seed, offset) === 'string';
}

/**
 * Verifies the fully loaded block at `at` against the file's seed and the block's file offset.
 * Returns its header, or the reason why it is invalid.
 */
export function verifyBlock(
  bytes: Uint8Array,
  at: number,
  seed: number,
  offset: number,
): BlockHeader | string {
  const length = blockLength(bytes, at);
  if (length === 0) return 'invalid block header';
  const words = wordsOf(bytes, at, BLOCK_HEADER_BYTES / WORD_BYTES);
  const sum = checksum(bytes.subarray(at + WORD_BYTES, at + length), seedAt(seed, offset));
  if (words[CHECKSUM] !== sum) return 'block checksum mismatch';
  const flags = words[FLAGS] ?? 0;
  if ((flags & ~KNOWN_FLAGS) !== 0) return 'unknown block flags';
  return {
    bytes: length - BLOCK_HEADER_BYTES,
    number: words[NUMBER] ?? 0,
    synced: words[SYNCED] ?? 0,
    records: words[RECORDS] ?? 0,
    earlyParts: words[EARLY_PARTS] ?? 0,
    flags,
  };
}
