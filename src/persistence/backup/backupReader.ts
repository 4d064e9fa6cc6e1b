/**
 * Streaming backup parser. Accepts chunks of any size and emits a block's records once the block is
 * verified. A backup without its footer is incomplete, which `finish` reports.
 */
import { InputError } from '../../base/errors.js';
import { type DataKeys, type FileCipher, NO_KEYS, TAG_BYTES } from '../disk/encryption.js';
import {
  BLOCK_HEADER_BYTES,
  type BlockHeader,
  blockLength,
  FLAG_LAST,
  verifyBlock,
} from '../format/block.js';
import { FIRST_FOOTER_BYTES, looksPrefixed, recordWithPrefix } from '../format/earlierLayouts.js';
import {
  checkFileFormat,
  decodeFileHeader,
  FILE_HEADER_BYTES,
  type FileHeader,
  seedOf,
} from '../format/fileHeader.js';
import { Footer } from '../format/footer.js';
import { RecordCursor } from '../format/record.js';

/** Input is processed in slices of this size. */
const STEP_BYTES = 64 * 1024;
/** Initial size of the read buffer, which grows only for large blocks. */
export const READ_BUFFER_BYTES = 2 * STEP_BYTES;
/** First byte of a gzip stream. A backup never starts with it. */
export const GZIP_FIRST_BYTE = 0x1f;
/** Offset of the record count in a block header. */
const RECORDS_AT = 20;

const KINDS: readonly string[] = ['put', 'strongPut', 'part', 'remove'];

/** The input is corrupt, truncated, or not a backup. */
export class BackupDamageError extends InputError {
  constructor(offset: number, reason: string) {
    super(`the backup is damaged at offset ${offset}: ${reason}`);
  }
}

/**
 * Receives each item, early part and remove. A remove undoes the earlier records of its key. The
 * cursor's offsets refer to `bytes`, valid only during the call.
 */
export type OnPut = (cursor: RecordCursor, bytes: Uint8Array) => void;

export class BackupReader {
  /** Number of records in oversized blocks, which are skipped without verification. */
  skipped = 0;
  /** Set it before the first chunk if the backup `endsWithFirstFooter`, to convert its keys. */
  hasFirstLayout = false;
  /** The keys that were passed on as keys of a database, or as escaped ones. */
  #prefixedKeys = 0;
  readonly #maxBlockBytes: number;
  readonly #onPut: OnPut;
  readonly #keys: DataKeys | 'verify-only';
  #cipher: FileCipher | 'verify-only' | undefined;
  /** Number of items in blocks that were verified but not decrypted. */
  #encryptedItems = 0;
  readonly #cursor = new RecordCursor();
  readonly #totals = new Footer();
  /** Unparsed input. Starts at a backup offset that is a multiple of 8. */
  #bytes: Uint8Array<ArrayBuffer>;
  #end = 0;
  /** Offset of `#bytes` in the backup. */
  #offset = 0;
  #seed: number | undefined;
  #blocks = 0;
  /** Remaining bytes of the oversized block being skipped. */
  #skipBytes = 0;
  #complete = false;

  /**
   * Blocks larger than `maxBlockBytes` are skipped. If `keys` is 'verify-only', the blocks of an
   * encrypted backup are checksummed but not decrypted. The reader takes ownership of `buffer`.
   */
  constructor(
    maxBlockBytes: number,
    onPut: OnPut,
    keys: DataKeys | 'verify-only' = NO_KEYS,
    buffer: Uint8Array<ArrayBuffer> = new Uint8Array(READ_BUFFER_BYTES),
  ) {
    this.#maxBlockBytes = maxBlockBytes;
    this.#onPut = onPut;
    this.#keys = keys;
    this.#bytes = buffer;
  }

  get items(): number {
    return this.#totals.puts + this.#encryptedItems;
  }

  /** Copies and parses the next chunk. Throws `InputError`. */
  push(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length; at += STEP_BYTES) {
      this.#push(chunk.subarray(at, at + STEP_BYTES));
    }
  }

  #push(chunk: Uint8Array): void {
    const skippedBytes = Math.min(chunk.length, this.#skipBytes);
    this.#skipBytes -= skippedBytes;
    this.#offset += skippedBytes;
    const rest = chunk.subarray(skippedBytes);
    if (this.#end + rest.length > this.#bytes.length) this.#grow(this.#end + rest.length);
    this.#bytes.set(rest, this.#end);
    this.#end += rest.length;
    this.#read();
  }

  #grow(need: number): void {
    const bytes = new Uint8Array(Math.max(need, 2 * this.#bytes.length));
    bytes.set(this.#bytes.subarray(0, this.#end));
    this.#bytes = bytes;
  }

  /** Parses all complete blocks in the buffer. */
  #read(): void {
    let at = 0;
    for (let length = this.#next(at); length > 0; length = this.#next(at)) at += length;
    this.#bytes.copyWithin(0, at, this.#end);
    this.#end -= at;
    this.#offset += at;
    if (this.#end >= 0) return;
    // The rest of a skipped block has not arrived yet.
    this.#skipBytes = -this.#end;
    this.#offset += this.#end;
    this.#end = 0;
  }

  /** Parses the header or block at `at`. Returns its length, or 0 if more input is needed. */
  #next(at: number): number {
    const left = this.#end - at;
    if (this.#seed === undefined) return left < FILE_HEADER_BYTES ? 0 : this.#readHeader();
    if (left <= 0) return 0;
    if (this.#complete) this.#fail(at, 'unexpected data after the footer');
    if (left < BLOCK_HEADER_BYTES) return 0;
    const length = blockLength(this.#bytes, at);
    if (length === 0) this.#fail(at, 'invalid block header');
    if (length > this.#maxBlockBytes) return this.#skipBlock(at, length);
    if (left < length) return 0;
    this.#readBlock(at);
    return length;
  }

  #readHeader(): number {
    const headerBytes = this.#bytes.subarray(0, FILE_HEADER_BYTES);
    if (headerBytes[0] === GZIP_FIRST_BYTE)
      throw new InputError('the backup is compressed; decompress it first');
    checkFileFormat(headerBytes, 'the backup');
    const header = decodeFileHeader(headerBytes);
    if (typeof header === 'string') this.#fail(0, header);
    else if (header.purpose !== 'backup') this.#fail(0, 'this is a log file, not a backup');
    else this.#cipher = this.#cipherOf(header);
    this.#seed = seedOf(headerBytes);
    return FILE_HEADER_BYTES;
  }

  #cipherOf({ keyId, salt }: FileHeader): FileCipher | 'verify-only' | undefined {
    if (this.#keys !== 'verify-only') return this.#keys.cipherOf(keyId, salt, 'the backup');
    return NO_KEYS.isStale(keyId) ? 'verify-only' : undefined;
  }

  #skipBlock(at: number, length: number): number {
    const view = new DataView(this.#bytes.buffer, at, BLOCK_HEADER_BYTES);
    this.skipped += view.getUint32(RECORDS_AT, true);
    this.#blocks++;
    return length;
  }

  #readBlock(at: number): void {
    const block = verifyBlock(this.#bytes, at, this.#seed ?? 0, this.#offset + at);
    if (typeof block === 'string') this.#fail(at, block);
    if (block.number !== this.#blocks) this.#fail(at, 'block out of sequence');
    this.#blocks++;
    this.#complete = (block.flags & FLAG_LAST) !== 0;
    // The last block holds only the footer.
    if (this.#cipher !== 'verify-only') this.#readRecords(at, block, this.#cipher);
    else if (!this.#complete) this.#encryptedItems += block.records - block.earlyParts;
  }

  #readRecords(
    at: number,
    { bytes: length, number }: BlockHeader,
    cipher: FileCipher | undefined,
  ): void {
    const cursor = this.#cursor;
    const from = at + BLOCK_HEADER_BYTES;
    const bytes = this.#bytes;
    const to = from + length;
    if (cipher === undefined) cursor.reset(bytes, from, to);
    else if (cipher.decrypt(bytes, at, from, to, number)) cursor.reset(bytes, from, to - TAG_BYTES);
    else this.#fail(at, 'block authentication failed');
    while (cursor.next()) {
      if (cursor.kind === 'footer') this.#checkFooter(at, cursor.value());
      else if (!KINDS.includes(cursor.kind)) this.#fail(at, `unexpected ${cursor.kind} record`);
      else {
        this.#totals.add(cursor);
        this.#emit(cursor, bytes);
      }
    }
    if (cursor.problem !== undefined) this.#fail(at, cursor.problem);
  }

  #emit(cursor: RecordCursor, bytes: Uint8Array): void {
    const isPrefixed = looksPrefixed(cursor, bytes);
    if (!isPrefixed || !this.hasFirstLayout) {
      this.#prefixedKeys += Number(isPrefixed);
      this.#onPut(cursor, bytes);
      return;
    }
    const record = recordWithPrefix(cursor, bytes);
    if (record === undefined) return;
    const converted = new RecordCursor();
    converted.reset(record, 0, record.length);
    converted.next();
    this.#onPut(converted, record);
  }

  #checkFooter(at: number, bytes: Uint8Array): void {
    if (Footer.decode(bytes)?.writes !== this.#totals.writes + this.skipped)
      this.#fail(at, 'the item count does not match the footer');
    if (bytes.length !== FIRST_FOOTER_BYTES || this.#prefixedKeys === 0) return;
    throw new InputError(
      `the backup is from a release without databases, and ${this.#prefixedKeys} of its binary ` +
        'keys were taken for keys of one. Give "orlop restore" the uncompressed file, not a stream',
    );
  }

  #fail(at: number, reason: string): never {
    throw new BackupDamageError(this.#offset + at, reason);
  }

  /** Signals the end of input. Throws `BackupDamageError` if the backup is incomplete. */
  finish(): void {
    if (!this.#complete) this.#fail(this.#end, 'the footer is missing');
  }
}
