/**
 * Reads a log file block by block, verifying and decrypting each block. A scan ends at the footer
 * (`last`), at end of file without a footer (`end`), or at bytes that are not a valid block of this
 * file (`broken`).
 */

import {
  closing,
  type Device,
  type DeviceFile,
  describeReadError,
  readFully,
} from '../disk/device.js';
import { type FileCipher, NO_KEYS, TAG_BYTES } from '../disk/encryption.js';
import { logPath } from '../disk/fileNames.js';
import {
  ALIGN_BYTES,
  BLOCK_HEADER_BYTES,
  type BlockHeader,
  blockLength,
  FLAG_LAST,
  verifyBlock,
} from './block.js';
import { EARLIER_FOOTER_BYTES } from './earlierLayouts.js';
import {
  decodeFileHeader,
  FILE_HEADER_BYTES,
  type FileHeader,
  keyFieldsOf,
  seedOf,
  storedSeed,
} from './fileHeader.js';
import { FOOTER_BYTES, Footer } from './footer.js';
import type { ManifestFile } from './manifest.js';
import { RecordCursor, recordBytes } from './record.js';

export type ScanEnd = 'last' | 'end' | 'broken';

/** Read size, unless a block is larger. */
const CHUNK_BYTES = 1 << 20;

const NO_BLOCK: BlockHeader = {
  bytes: 0,
  number: 0,
  synced: 0,
  records: 0,
  earlyParts: 0,
  flags: 0,
};

/** One pass over a log file. */
export class FileScan {
  /** Undefined if the header is damaged. */
  readonly header: FileHeader | undefined;
  /** Whether the header has its full length, which is needed to derive a checksum seed. */
  readonly readable: boolean;
  /** Seed for the block checksums. */
  seed: number;
  /** Logical length of the file, which may be less than its size on disk. */
  readonly fileBytes: number;
  /** Buffer that holds the current block's records, decrypted if necessary. */
  bytes: Uint8Array<ArrayBuffer>;
  /** Range of the current block's records in `bytes`. */
  recordsAt = 0;
  recordsEnd = 0;
  block: BlockHeader = NO_BLOCK;
  /** File offset of the current block. */
  offset = 0;
  ended: ScanEnd | undefined;
  /** The reason why the scan ended as `broken`. */
  problem = '';
  /** Set if a read failed with an I/O error. */
  readError: string | undefined;
  /** Set if a block had a valid checksum but no known key applies to it. */
  keyMissing = false;
  /** File offset of the next block, which is also the end of the valid prefix. */
  next = FILE_HEADER_BYTES;

  readonly #file: DeviceFile;
  /** 'unknown' if the header is damaged and its key id matches no key. */
  readonly #cipher: FileCipher | 'unknown' | undefined;
  #blockCount = 0;
  /** Read buffer with the undecrypted file contents. */
  #raw: Uint8Array<ArrayBuffer>;
  /** `#raw` holds the file range [#from, #to). */
  #from = 0;
  #to = 0;
  /** Decrypted records of the current block. */
  #plaintext = new Uint8Array(0);

  /** Opens a file. If `end` is given, bytes beyond it are ignored. */
  constructor(device: Device, path: string, end?: number, chunkBytes = CHUNK_BYTES) {
    this.#file = device.openToRead(path);
    this.fileBytes = Math.min(end ?? Number.POSITIVE_INFINITY, this.#file.size());
    const bufferBytes = Math.max(FILE_HEADER_BYTES, Math.min(chunkBytes, this.fileBytes));
    this.#raw = new Uint8Array(bufferBytes);
    this.bytes = this.#raw;
    this.#load(0, Math.min(FILE_HEADER_BYTES, this.fileBytes));
    const headerBytes = this.#raw.subarray(0, Math.min(FILE_HEADER_BYTES, this.#to));
    const header = decodeFileHeader(headerBytes);
    this.readable = headerBytes.length === FILE_HEADER_BYTES;
    this.seed = this.readable ? seedOf(headerBytes) : 0;
    this.header = typeof header === 'string' ? undefined : header;
    this.#cipher = this.#cipherOf(device, path, headerBytes);
    if (typeof header === 'string') this.#fail(header, 0);
  }

  /** Closes the file before throwing. */
  #cipherOf(
    device: Device,
    path: string,
    headerBytes: Uint8Array,
  ): FileCipher | 'unknown' | undefined {
    if (!this.readable) return undefined;
    const { keyId, salt } = keyFieldsOf(headerBytes);
    const { keys = NO_KEYS } = device;
    try {
      return keys.cipherOf(this.header ? keyId : keys.closestKeyId(keyId), salt, path);
    } catch (error) {
      // The key id in a damaged header may itself be wrong.
      if (this.header === undefined) return 'unknown';
      this.#file.close();
      throw error;
    }
  }

  /** Length of the authentication tag in each block. */
  get tagBytes(): number {
    return this.#cipher === undefined ? 0 : TAG_BYTES;
  }

  /**
   * Uses the checksum stored in a damaged header as the seed, instead of the computed one. Blocks
   * can be verified as long as either the header's fields or its checksum survived.
   */
  trustStoredSeed(): void {
    this.#load(0, FILE_HEADER_BYTES);
    this.seed = storedSeed(this.#raw);
  }

  /** Advances to the next block. Returns false when the scan has ended. */
  step(): boolean {
    if (this.ended !== undefined) return false;
    const offset = this.next;
    if (offset === this.fileBytes) {
      this.ended = 'end';
      return false;
    }
    const block = this.blockAt(offset);
    if (typeof block === 'string') return this.#fail(block, offset);
    if (block.number !== this.#blockCount) return this.#fail('block out of sequence', offset);
    this.#blockCount++;
    this.block = block;
    this.offset = offset;
    this.next = offset + BLOCK_HEADER_BYTES + block.bytes;
    if ((block.flags & FLAG_LAST) !== 0) this.#endAfterLast();
    return true;
  }

  #endAfterLast(): void {
    if (this.next === this.fileBytes) this.ended = 'last';
    else this.#fail('unexpected data after the footer', this.next);
  }

  #fail(problem: string, offset: number): false {
    this.ended = 'broken';
    this.problem = this.readError ?? problem;
    this.next = offset;
    return false;
  }

  /** Ends the scan as `broken` at the current block, even though its checksum is valid. */
  abort(problem: string): void {
    this.#fail(problem, this.offset);
  }

  /** Loads the block at an arbitrary offset. Returns its header, or the reason it is invalid. */
  blockAt(offset: number): BlockHeader | string {
    const left = this.fileBytes - offset;
    if (left < BLOCK_HEADER_BYTES) return 'truncated block header';
    this.#load(offset, BLOCK_HEADER_BYTES);
    const length = blockLength(this.#raw, offset - this.#from);
    if (length === 0) return 'invalid block header';
    if (length > left) return 'truncated block';
    this.#load(offset, length);
    const at = offset - this.#from;
    this.bytes = this.#raw;
    this.recordsAt = at + BLOCK_HEADER_BYTES;
    this.recordsEnd = at + length;
    const block = verifyBlock(this.#raw, at, this.seed, offset);
    if (typeof block === 'string' || this.#cipher === undefined) return block;
    if (this.#cipher === 'unknown') {
      this.keyMissing = true;
      return 'block is encrypted with an unknown key';
    }
    const decrypted = this.#decrypt(this.#cipher, at, block);
    return decrypted ? block : 'block authentication failed';
  }

  /** Decrypts out of place, because a search for blocks after damage may read this one again. */
  #decrypt(cipher: FileCipher, at: number, { bytes, number }: BlockHeader): boolean {
    if (bytes > this.#plaintext.length) this.#plaintext = new Uint8Array(2 * bytes);
    const plain = this.#plaintext;
    if (!cipher.decrypt(this.#raw, at, this.recordsAt, this.recordsEnd, number, plain))
      return false;
    this.bytes = plain;
    this.recordsAt = 0;
    this.recordsEnd = bytes - TAG_BYTES;
    return true;
  }

  /** Returns buffered bytes starting at `offset`: at least `length`, except at end of file. */
  window(offset: number, length = CHUNK_BYTES): Uint8Array {
    this.#load(offset, Math.min(length, this.fileBytes - offset));
    return this.#raw.subarray(offset - this.#from, this.#to - this.#from);
  }

  /** Ensures that `#raw` holds `length` bytes from `offset`, which must be within the file. */
  #load(offset: number, length: number): void {
    if (offset >= this.#from && offset + length <= this.#to) return;
    const kept = this.#compactBuffer(offset, length);
    const want = Math.min(this.#raw.length, this.fileBytes - offset) - kept;
    this.#from = offset;
    this.#to = offset + kept + this.#read(kept, want, offset + kept);
    // Unreadable bytes become zeros, which never parse as a block.
    if (this.#to < offset + length) this.#raw.fill(0, this.#to - offset, length);
  }

  #read(at: number, length: number, offset: number): number {
    try {
      return readFully(this.#file, this.#raw, at, length, offset);
    } catch (error) {
      this.readError = describeReadError(error);
      return 0;
    }
  }

  /** Moves buffered bytes from `offset` onward to the front of `#raw`. Returns their count. */
  #compactBuffer(offset: number, length: number): number {
    const kept = offset >= this.#from && offset < this.#to ? this.#to - offset : 0;
    const source = this.#raw;
    const at = offset - this.#from;
    if (length > source.length) {
      this.#raw = new Uint8Array(Math.max(length, 2 * source.length));
      if (kept > 0) this.#raw.set(source.subarray(at, at + kept));
    } else if (kept > 0) source.copyWithin(0, at, at + kept);
    return kept;
  }

  close(): void {
    this.#file.close();
  }
}

/** The possible lengths of a file's last block without its tag, today's first. */
const FOOTER_BLOCK_BYTES = [FOOTER_BYTES, ...EARLIER_FOOTER_BYTES].map(
  (bytes) => BLOCK_HEADER_BYTES + recordBytes(0, bytes),
);
const FOOTER_CHUNK_BYTES = 2 * Math.max(...FOOTER_BLOCK_BYTES);

/** Reads only the footer of a file. Returns undefined if the file has no valid footer. */
export function readFooter(device: Device, folder: string, file: ManifestFile): Footer | undefined {
  const path = logPath(folder, file.number);
  return closing(new FileScan(device, path, file.end, FOOTER_CHUNK_BYTES), (scan) => {
    for (const bytes of scan.header === undefined ? [] : FOOTER_BLOCK_BYTES) {
      const footer = footerAt(scan, scan.fileBytes - bytes - scan.tagBytes);
      if (footer !== undefined) return footer;
    }
    return undefined;
  });
}

function footerAt(scan: FileScan, offset: number): Footer | undefined {
  if (offset < FILE_HEADER_BYTES || offset % ALIGN_BYTES !== 0) return undefined;
  const block = scan.blockAt(offset);
  if (typeof block === 'string' || (block.flags & FLAG_LAST) === 0) return undefined;
  const cursor = new RecordCursor();
  cursor.reset(scan.bytes, scan.recordsAt, scan.recordsEnd);
  return cursor.next() && cursor.kind === 'footer' ? Footer.decode(cursor.value()) : undefined;
}
