/**
 * Checksummed block format for files in the data directory other than the log, such as hints and
 * consensus state. They are encrypted like the log (`encryption.ts`): one derived key per file,
 * with the block number as the nonce. A file from an earlier run must be rewritten, not appended
 * to, so that no nonce is reused.
 *
 *   file     0 magic u32 | 4 format u32 | 8 salt, 32 bytes | 40 key id, 16 bytes, 0 = unencrypted
 *            56 CRC32C of the preceding bytes u32 | 60 blocks
 *   block    0 CRC32C of the rest u32, seeded with the offset | 4 total size u32
 *            8 payload | 16-byte tag, if encrypted
 */

import type { Random } from '../../base/random.js';
import { UnsupportedFormatError } from '../../base/unsupportedFormat.js';
import { viewOf } from '../../protocol/bytes.js';
import { type DataKeys, type FileCipher, KEY_ID_BYTES, TAG_BYTES } from '../disk/encryption.js';
import { checksum } from './checksum.js';
import { SALT_BYTES } from './fileHeader.js';

/** The version of the blocks and of their payloads. The header's own layout never changes. */
const FORMAT = 2;
const SALT_AT = 8;
const KEY_ID_AT = SALT_AT + SALT_BYTES;
const CHECKSUM_AT = KEY_ID_AT + KEY_ID_BYTES;
const BLOCK_HEADER_BYTES = 8;

export const BLOCK_FILE_HEADER_BYTES = CHECKSUM_AT + 4;

/** Encodes the header and the blocks of a new file, which uses the active key if there is one. */
export class BlockWriter {
  readonly header = new Uint8Array(BLOCK_FILE_HEADER_BYTES);
  /** The size of the file so far, and so the offset of the next block. */
  bytes = BLOCK_FILE_HEADER_BYTES;
  readonly #cipher: FileCipher | undefined;
  #number = 0;

  constructor(magic: number, keys: DataKeys, random: Random) {
    const { header } = this;
    const view = viewOf(header);
    const isPlain = keys.activeKeyHex === undefined;
    const salt = isPlain ? new Uint8Array(SALT_BYTES) : random.bytes(SALT_BYTES);
    view.setUint32(0, magic, true);
    view.setUint32(4, FORMAT, true);
    header.set(salt, SALT_AT);
    header.set(keys.activeKeyId, KEY_ID_AT);
    view.setUint32(CHECKSUM_AT, checksum(header.subarray(0, CHECKSUM_AT), 0), true);
    this.#cipher = keys.cipherOf(keys.activeKeyId, salt, '');
  }

  /** Encodes the next block. */
  next(parts: readonly Uint8Array[]): Uint8Array {
    const block = encodeBlock(parts, this.#cipher, this.#number++, this.bytes);
    this.bytes += block.length;
    return block;
  }
}

/** Whether the file's key, or lack of one, differs from the active key. */
export function isStaleFile(file: Uint8Array, keys: DataKeys): boolean {
  return keys.isStale(file.subarray(KEY_ID_AT, CHECKSUM_AT));
}

/** Encodes block `number`, to be written at `offset`, with `parts` concatenated as payload. */
export function encodeBlock(
  parts: readonly Uint8Array[],
  cipher: FileCipher | undefined,
  number: number,
  offset: number,
): Uint8Array {
  const plainBytes = parts.reduce((sum, { length }) => sum + length, BLOCK_HEADER_BYTES);
  const bytes = new Uint8Array(plainBytes + (cipher === undefined ? 0 : TAG_BYTES));
  const view = viewOf(bytes);
  view.setUint32(4, bytes.length, true);
  let at = BLOCK_HEADER_BYTES;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  cipher?.encrypt(bytes, 0, BLOCK_HEADER_BYTES, plainBytes, number);
  view.setUint32(0, checksum(bytes.subarray(4), offset >>> 0), true);
  return bytes;
}

/** Returns the payload and end offset of a block, or undefined if it is invalid. */
function decodeBlock(
  file: Uint8Array,
  cipher: FileCipher | undefined,
  number: number,
  offset: number,
): [contents: Uint8Array, end: number] | undefined {
  const from = offset + BLOCK_HEADER_BYTES;
  if (from > file.length) return undefined;
  const view = viewOf(file);
  const end = offset + view.getUint32(offset + 4, true);
  if (end < from || end > file.length) return undefined;
  const sum = checksum(file.subarray(offset + 4, end), offset >>> 0);
  if (sum !== view.getUint32(offset, true)) return undefined;
  if (cipher === undefined) return [file.subarray(from, end), end];
  const contents = new Uint8Array(Math.max(0, end - from - TAG_BYTES));
  return cipher.decrypt(file, offset, from, end, number, contents) ? [contents, end] : undefined;
}

/**
 * Whether an intact block follows the invalid one at `offset`, which then is no torn last write.
 * It looks where that block claims to end, and for a block that ends with the file.
 */
export function hasBlockAfter(file: Uint8Array, offset: number): boolean {
  const view = viewOf(file);
  const endOf = (at: number): number => at + view.getUint32(at + 4, true);
  const isIntact = (at: number): boolean => decodeBlock(file, undefined, 0, at) !== undefined;
  if (offset + BLOCK_HEADER_BYTES > file.length) return false;
  if (endOf(offset) > offset && isIntact(endOf(offset))) return true;
  for (let at = offset + 1; at + BLOCK_HEADER_BYTES <= file.length; at++)
    if (endOf(at) === file.length && isIntact(at)) return true;
  return false;
}

function hasIntactHeader(file: Uint8Array): boolean {
  if (file.length < BLOCK_FILE_HEADER_BYTES) return false;
  return viewOf(file).getUint32(CHECKSUM_AT, true) === checksum(file.subarray(0, CHECKSUM_AT), 0);
}

/** Throws `UnsupportedFormatError` if the file begins with an intact header of another format. */
export function checkBlockFileFormat(file: Uint8Array, path: string): void {
  const format = hasIntactHeader(file) ? viewOf(file).getUint32(4, true) : FORMAT;
  if (format !== FORMAT) throw new UnsupportedFormatError(path, `format ${format}`);
}

/** Throws `InputError` if the file begins with an intact header whose key is unknown. */
export function checkBlockFileKey(file: Uint8Array, keys: DataKeys, path: string): void {
  if (hasIntactHeader(file)) cipherOfFile(file, keys, path);
}

function cipherOfFile(file: Uint8Array, keys: DataKeys, path: string): FileCipher | undefined {
  const salt = file.subarray(SALT_AT, KEY_ID_AT);
  return keys.cipherOf(file.subarray(KEY_ID_AT, CHECKSUM_AT), salt, path);
}

/** Returns 0 if the file header is invalid or has a different magic. */
export function firstBlockOffset(magic: number, file: Uint8Array): number {
  const matches = hasIntactHeader(file) && viewOf(file).getUint32(0, true) === magic;
  return matches ? BLOCK_FILE_HEADER_BYTES : 0;
}

/**
 * Yields the payload and end offset of each block, stopping at the first invalid one. Yields
 * nothing if the header is invalid. Throws `InputError` if its format or key is unknown.
 */
export function* readBlocks(
  magic: number,
  file: Uint8Array,
  keys: DataKeys,
  path: string,
): Iterable<[contents: Uint8Array, end: number]> {
  let offset = firstBlockOffset(magic, file);
  if (offset === 0) return;
  checkBlockFileFormat(file, path);
  const cipher = cipherOfFile(file, keys, path);
  for (let number = 0; ; number++) {
    const found = decodeBlock(file, cipher, number, offset);
    if (found === undefined) return;
    yield found;
    offset = found[1];
  }
}
