/**
 * Log file header. It makes every file unique: its checksum seeds the checksum of each block, so a
 * block from another file, or stale data in reused disk sectors, is never accepted.
 *
 *    0 magic "ORLOPLOG"          8 format u16    10 purpose u16    12 number u32
 *   16 node id, 16 bytes        32 salt, 32 bytes, random per file
 *   64 key id, 16 bytes, zero if the file is unencrypted
 *   80 created u64, Unix ms     88 zeros        124 crc32c u32 of the preceding bytes
 */
import { UnsupportedFormatError } from '../../base/unsupportedFormat.js';
import { viewOf } from '../../protocol/bytes.js';
import { KEY_ID_BYTES } from '../disk/encryption.js';
import { checksum } from './checksum.js';

export const FILE_HEADER_BYTES = 128;
/** The version of the layouts in this folder. The header's own layout never changes. */
export const FORMAT = 1;
export const NODE_ID_BYTES = 16;
/** The salt is an input to the key derivation for an encrypted file. */
export const SALT_BYTES = 32;

const MAGIC = Buffer.from('ORLOPLOG', 'latin1');
const FORMAT_AT = 8;
const PURPOSE_AT = 10;
const NUMBER_AT = 12;
const NODE_AT = 16;
const SALT_AT = 32;
const KEY_ID_AT = 64;
const CREATED_AT = 80;
const CHECKSUM_AT = 124;

/**
 * How a file was produced: appended from the change feed, written by compaction, as a standalone
 * backup, or as the resident set. The header stores the index into this list.
 */
export const PURPOSES = ['feed', 'compacted', 'backup', 'resident'] as const;
export type Purpose = (typeof PURPOSES)[number];

export interface FileHeader {
  readonly purpose: Purpose;
  /** Starts at 1 and is never reused. */
  readonly number: number;
  readonly node: Uint8Array;
  readonly salt: Uint8Array;
  /** All zeros if the file is unencrypted. */
  readonly keyId: Uint8Array;
  /** Unix milliseconds. */
  readonly createdMs: number;
}

export function encodeFileHeader(header: FileHeader): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(FILE_HEADER_BYTES);
  const view = viewOf(bytes);
  bytes.set(MAGIC, 0);
  view.setUint16(FORMAT_AT, FORMAT, true);
  view.setUint16(PURPOSE_AT, PURPOSES.indexOf(header.purpose), true);
  view.setUint32(NUMBER_AT, header.number, true);
  bytes.set(header.node, NODE_AT);
  bytes.set(header.salt, SALT_AT);
  bytes.set(header.keyId, KEY_ID_AT);
  view.setBigUint64(CREATED_AT, BigInt(header.createdMs), true);
  view.setUint32(CHECKSUM_AT, seedOf(bytes), true);
  return bytes;
}

/** Computes the checksum of an encoded header, which is the seed for its block checksums. */
export function seedOf(bytes: Uint8Array): number {
  return checksum(bytes.subarray(0, CHECKSUM_AT));
}

/** Reads the checksum stored in an encoded header. */
export function storedSeed(bytes: Uint8Array): number {
  return viewOf(bytes).getUint32(CHECKSUM_AT, true);
}

/** Reads the salt and key id without validating the header. */
export function keyFieldsOf(bytes: Uint8Array): { salt: Uint8Array; keyId: Uint8Array } {
  return {
    salt: bytes.slice(SALT_AT, SALT_AT + SALT_BYTES),
    keyId: bytes.slice(KEY_ID_AT, KEY_ID_AT + KEY_ID_BYTES),
  };
}

/** Throws `UnsupportedFormatError` if the bytes are an intact header of another format. */
export function checkFileFormat(bytes: Uint8Array, subject: string): void {
  if (bytes.length < FILE_HEADER_BYTES || storedSeed(bytes) !== seedOf(bytes)) return;
  const format = viewOf(bytes).getUint16(FORMAT_AT, true);
  if (format !== FORMAT) throw new UnsupportedFormatError(subject, `format ${format}`);
}

/** Returns the header, or the reason why it is invalid. */
export function decodeFileHeader(bytes: Uint8Array): FileHeader | string {
  if (bytes.length < FILE_HEADER_BYTES) return `truncated file header: only ${bytes.length} bytes`;
  if (!MAGIC.equals(bytes.subarray(0, MAGIC.length))) return 'not a log file';
  const view = viewOf(bytes);
  const format = view.getUint16(FORMAT_AT, true);
  if (storedSeed(bytes) !== seedOf(bytes)) return 'file header checksum mismatch';
  if (format !== FORMAT) return `the file has format ${format}; this version reads ${FORMAT}`;
  const purpose = PURPOSES[view.getUint16(PURPOSE_AT, true)];
  if (purpose === undefined) return 'unknown file purpose';
  return {
    purpose,
    number: view.getUint32(NUMBER_AT, true),
    node: bytes.slice(NODE_AT, NODE_AT + NODE_ID_BYTES),
    ...keyFieldsOf(bytes),
    createdMs: Number(view.getBigUint64(CREATED_AT, true)),
  };
}
