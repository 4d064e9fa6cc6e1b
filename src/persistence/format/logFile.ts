/**
 * Appends to one log file. Records are packed into blocks in a buffer, and closed blocks are
 * written with a single call. A write that fails for lack of space can be retried: the buffer is
 * kept, and the next flush resumes where the last one stopped.
 *
 * On NFS, the error of a write can belong to earlier pages, which the kernel has then dropped. It
 * reports that only once, so the next sync succeeds. A failed write therefore puts all unsynced
 * blocks *in doubt*, and the flush that completes it syncs them and reads them back.
 *
 *   file    │ header │ block │ block │ 0 0 0 0 0 │          buffer  │ block │ block │ open block
 *           0               synced  written     zeroed ◀──────────────── 0 … flushed    open
 *
 * Syncing a file that has grown also commits file system metadata, which about doubles the cost of
 * a small sync. Files that are synced often are therefore preallocated with zeros, so that most
 * syncs neither extend the file nor allocate extents. Zeros never parse as a block: an unfinished
 * file ends where they start, and `finish` truncates them.
 */

import { invariant } from '../../base/invariant.js';
import {
  closing,
  type Device,
  type FileSink,
  isResourceExhausted,
  writeFully,
} from '../disk/device.js';
import { type DataKeys, type FileCipher, NO_KEYS, TAG_BYTES } from '../disk/encryption.js';
import { logPath } from '../disk/fileNames.js';
import { BLOCK_HEADER_BYTES, FLAG_CONTINUED, FLAG_LAST, finalizeBlock } from './block.js';
import {
  decodeFileHeader,
  encodeFileHeader,
  FILE_HEADER_BYTES,
  type FileHeader,
  seedOf,
} from './fileHeader.js';
import { FileScan } from './fileScan.js';
import { Footer } from './footer.js';
import { encodeRecord, RecordCursor } from './record.js';
import { BUFFER_BYTES, type SharedLogFile } from './sharedLogFile.js';

/**
 * Target size of a block's records: small enough that one value can be read and verified quickly,
 * and large enough that headers cost about 0.2%.
 */
export const BLOCK_BYTES = 16_384;
const EMPTY = new Uint8Array(0);
/** Preallocation step: about a millisecond of work, once per thousands of syncs. */
export const PREALLOC_BYTES = 256 * 1024;
const ZEROS = new Uint8Array(PREALLOC_BYTES);

/** The header of a new file. The key id comes from the device's active key. */
export type NewFileHeader = Omit<FileHeader, 'keyId'>;

export class LogFile {
  readonly number: number;
  /** Statistics of all records, including buffered ones. */
  footer = new Footer();
  /** Called for each appended record with the file offset of its block. */
  onRecord: ((cursor: RecordCursor, blockOffset: number) => void) | undefined;
  /** Write buffer: closed blocks, followed by the open block. */
  bytes: Uint8Array;
  readonly #file: FileSink;
  readonly #header: Uint8Array;
  /** Set if other threads append too. */
  #shared: SharedLogFile | undefined;
  readonly #isBackup: boolean;
  readonly #seed: number;
  readonly #cipher: FileCipher | undefined;
  /** Length of the authentication tag in each block. */
  readonly #tagBytes: number;
  readonly #cursor = new RecordCursor();
  /** File offset of the start of the buffer. Everything before it has been written. */
  #written = FILE_HEADER_BYTES;
  #synced = FILE_HEADER_BYTES;
  #syncFailed = false;
  #isInDoubt = false;
  /** Only the thread that has created a file can read it back. */
  #openScan: (() => FileScan) | undefined;
  #blocks = 0;
  /** Bytes of the buffer already written by a partial flush. */
  #flushed = 0;
  /** The open block: its start and end in the buffer, and its record counts. */
  #open = 0;
  #end = BLOCK_HEADER_BYTES;
  #records = 0;
  #earlyParts = 0;
  #hasFooter = false;
  #isInBatch = false;
  /** File length at which preallocation stops. */
  #preallocLimit: number;
  #zeroed = 0;

  /** Starts a log file on any sink, which gets the bytes in order. For `shared`, see `attach`. */
  constructor(
    file: FileSink,
    header: NewFileHeader,
    keys: DataKeys,
    preallocLimit = 0,
    shared?: SharedLogFile,
  ) {
    this.#isBackup = header.purpose === 'backup';
    const bytes = encodeFileHeader({ ...header, keyId: keys.activeKeyId });
    this.#file = file;
    this.#preallocLimit = preallocLimit;
    this.number = header.number;
    this.#seed = seedOf(bytes);
    this.#cipher = keys.cipherOf(keys.activeKeyId, header.salt, '');
    this.#tagBytes = this.#cipher === undefined ? 0 : TAG_BYTES;
    this.#header = bytes;
    this.#shared = shared;
    this.bytes = this.#emptyBuffer();
    if (shared === undefined) writeFully(file, bytes, 0);
    else this.footer = shared.footer;
  }

  /** Continues a file that another thread has started and passed to `share`. */
  static attach(file: FileSink, shared: SharedLogFile, keys: DataKeys): LogFile {
    const header = decodeFileHeader(shared.header.slice());
    if (typeof header === 'string') throw new Error(`the active log file: ${header}`);
    return new LogFile(file, header, keys, 0, shared);
  }

  /** Lets other threads append too. Each does so between `resume` and `suspend`, under a lock. */
  share(shared: SharedLogFile): void {
    invariant(this.pendingBytes === 0, 'a file is shared with an empty buffer');
    shared.header.set(this.#header);
    shared.footer.state.set(this.footer.state);
    this.#shared = shared;
    this.footer = shared.footer;
    this.bytes = shared.bytes;
    this.suspend();
  }

  /** No other thread may append while a block or a batch is open. */
  suspend(): void {
    const { offsets } = this.#shared as SharedLogFile;
    offsets[0] = this.number;
    offsets[1] = this.#blocks;
    offsets[2] = this.#written;
    offsets[3] = this.#synced;
    offsets[4] = this.#flushed;
    offsets[5] = this.#open;
    offsets[6] = Number(this.#isInDoubt);
  }

  resume(): void {
    const { offsets } = this.#shared as SharedLogFile;
    this.#blocks = offsets[1] as number;
    this.#written = offsets[2] as number;
    this.#synced = offsets[3] as number;
    this.#flushed = offsets[4] as number;
    this.#open = offsets[5] as number;
    this.#isInDoubt = offsets[6] === 1;
    if (this.#records === 0) this.#end = this.#open + BLOCK_HEADER_BYTES;
  }

  #emptyBuffer(): Uint8Array {
    return this.#shared?.bytes ?? new Uint8Array(BUFFER_BYTES);
  }

  /** Undefined unless other threads can write to the file by it. */
  get descriptor(): number | undefined {
    return this.#file.descriptor;
  }

  /**
   * Creates a file durably, encrypted with the device's active key. The caller adds it to the
   * manifest. Space is preallocated until the file reaches `preallocLimit` bytes.
   */
  static create(device: Device, folder: string, header: NewFileHeader, preallocLimit = 0): LogFile {
    const path = logPath(folder, header.number);
    const file = device.create(path);
    try {
      const logFile = new LogFile(file, header, device.keys ?? NO_KEYS, preallocLimit);
      logFile.#openScan = () => new FileScan(device, path);
      file.sync();
      device.syncFolder(folder);
      return logFile;
    } catch (error) {
      file.close();
      throw error;
    }
  }

  /** File length, including buffered data. */
  get length(): number {
    return this.#written + (this.#records > 0 ? this.#end + this.#tagBytes : this.#open);
  }

  /** Length of the durable prefix. */
  get synced(): number {
    return this.#synced;
  }

  /** Whether a sync has failed, which leaves the contents on disk unknown. */
  get syncFailed(): boolean {
    return this.#syncFailed;
  }

  /** Buffered bytes that have not been written yet. */
  get pendingBytes(): number {
    return this.length - this.#written - this.#flushed;
  }

  /** Record bytes that still fit in the open block. An empty block accepts any record size. */
  get blockFreeBytes(): number {
    return Math.max(0, BLOCK_BYTES - (this.#end - this.#open - BLOCK_HEADER_BYTES));
  }

  /**
   * Reserves `length` bytes for complete records and returns their offset in `bytes`. The caller
   * copies the records there and then calls `appendReserved`.
   */
  reserve(length: number): number {
    if (length > this.blockFreeBytes && this.#records > 0) this.closeBlock();
    const need = this.#end + length;
    if (need > this.bytes.length) this.#grow(need);
    return this.#end;
  }

  #grow(need: number): void {
    const bytes = new Uint8Array(Math.max(need, 2 * this.bytes.length));
    bytes.set(this.bytes.subarray(0, this.#end));
    this.bytes = bytes;
  }

  /** Appends the `length` bytes of records at the offset returned by `reserve`. */
  appendReserved(length: number): void {
    const cursor = this.#cursor;
    cursor.reset(this.bytes, this.#end, this.#end + length);
    while (cursor.next()) {
      this.#records++;
      if (cursor.kind === 'part' || (cursor.kind === 'remove' && this.#isBackup))
        this.#earlyParts++;
      this.footer.add(cursor);
      this.onRecord?.(cursor, this.#written + this.#open);
      const from = cursor.valueAt + cursor.valueLength;
      const to = cursor.at + cursor.size;
      for (let at = from; at < to; at++) this.bytes[at] = 0;
    }
    if (cursor.problem !== undefined)
      throw new Error(`invalid record in the change feed: ${cursor.problem}`);
    this.#end += length;
    if (this.blockFreeBytes === 0) this.closeBlock();
  }

  /** Appends one encoded record, or several for one block. */
  add(record: Uint8Array): void {
    const at = this.reserve(record.length);
    this.bytes.set(record, at);
    this.appendReserved(record.length);
  }

  get isInBatch(): boolean {
    return this.#isInBatch;
  }

  /** Recovery keeps the following records only if the file has all of them up to `endBatch`. */
  beginBatch(): void {
    this.#isInBatch = true;
  }

  /** Ends the batch, if there is one, with a block that may be empty. */
  endBatch(): void {
    if (this.#isInBatch) this.#closeBlock(0);
    this.#isInBatch = false;
  }

  /** Closes the open block unless it is empty. */
  closeBlock(flags = this.#isInBatch ? FLAG_CONTINUED : 0): void {
    if (this.#records > 0) this.#closeBlock(flags);
  }

  #closeBlock(flags: number): void {
    const end = this.#end + this.#tagBytes;
    if (end > this.bytes.length) this.#grow(end);
    const header = {
      bytes: end - this.#open - BLOCK_HEADER_BYTES,
      number: this.#blocks,
      synced: this.#synced,
      records: this.#records,
      earlyParts: this.#earlyParts,
      flags,
    };
    const offset = this.#written + this.#open;
    finalizeBlock(this.bytes, this.#open, header, this.#seed, offset, this.#cipher);
    this.#blocks++;
    this.#records = this.#earlyParts = 0;
    this.#open = end;
    this.#end = end + BLOCK_HEADER_BYTES;
    if (this.#end > this.bytes.length) this.#grow(this.#end);
  }

  /** Writes the buffer. Propagates I/O errors, and may be retried after one. */
  flush(): void {
    this.closeBlock();
    while (this.#flushed < this.#open) {
      const left = this.#open - this.#flushed;
      const offset = this.#written + this.#flushed;
      const count = this.#write(this.bytes, this.#flushed, left, offset);
      if (count === 0) throw new Error('write returned 0 bytes without an error');
      this.#flushed += count;
    }
    this.#written += this.#open;
    this.#flushed = 0;
    this.#open = 0;
    this.#end = BLOCK_HEADER_BYTES;
    if (this.bytes.length > BUFFER_BYTES) this.bytes = this.#emptyBuffer();
    if (this.#written > this.#zeroed && this.#written < this.#preallocLimit) this.#preallocate();
    if (this.#isInDoubt) this.#readBack();
  }

  #write(bytes: Uint8Array, at: number, length: number, offset: number): number {
    try {
      return this.#file.write(bytes, at, length, offset);
    } catch (error) {
      this.#isInDoubt = true;
      throw error;
    }
  }

  /** Throws unless the disk has all blocks that are in doubt. */
  #readBack(): void {
    invariant(this.#openScan !== undefined, 'only the creator of a file repeats a failed write');
    this.#syncFile();
    closing(this.#openScan?.() as FileScan, (scan) => {
      for (let offset = this.#synced; offset < this.#written; ) {
        const block = scan.blockAt(offset);
        if (typeof block === 'string') {
          const problem = scan.readError ?? block;
          throw new Error(`after a failed write, the log lacks data at byte ${offset}: ${problem}`);
        }
        offset += BLOCK_HEADER_BYTES + block.bytes;
      }
    });
    this.#isInDoubt = false;
  }

  #preallocate(): void {
    const from = this.#written;
    const length = Math.min(ZEROS.length, this.#preallocLimit - from);
    try {
      this.#zeroed = from + this.#write(ZEROS, 0, length, from);
    } catch (error) {
      // Records may still fit even though the preallocation did not.
      if (!isResourceExhausted(error)) throw error;
      this.#preallocLimit = 0;
    }
  }

  /** Truncates the preallocated space and stops preallocating. */
  #trimPreallocation(): void {
    this.#preallocLimit = 0;
    if (this.#zeroed <= this.#written) return;
    this.#file.truncate(this.#written);
    this.#zeroed = 0;
  }

  /**
   * Makes flushed data durable. Must not be retried after any error, including ENOSPC: the kernel
   * may have dropped the dirty pages, and a second sync would report success.
   */
  sync(): void {
    invariant(!this.#isInDoubt, 'a flush has succeeded since the last failed write');
    if (this.#synced === this.#written) return;
    this.#syncFile();
    this.#synced = this.#written;
  }

  #syncFile(): void {
    this.#syncFailed = true;
    this.#file.sync();
    this.#syncFailed = false;
  }

  get canStartSync(): boolean {
    return this.#file.startSync !== undefined;
  }

  /** Like `sync`, but the file can be appended to meanwhile. `markSynced` must follow. */
  async startSync(): Promise<void> {
    invariant(this.canStartSync, 'the file can be synced without blocking');
    try {
      await this.#file.startSync?.();
    } catch (error) {
      this.#syncFailed = true;
      throw error;
    }
  }

  /** Returns false if the sync proves nothing, because a write may have taken its error. */
  markSynced(length: number): boolean {
    if (!this.#isInDoubt) this.#synced = length;
    return !this.#isInDoubt;
  }

  /** Appends the footer and syncs. May be retried after ENOSPC, unless `syncFailed` is set. */
  finish(): void {
    invariant(!this.#isInBatch, 'a log file ends at a cut');
    this.flush();
    this.#trimPreallocation();
    if (!this.#hasFooter) this.#addFooter();
    this.flush();
    this.sync();
  }

  #addFooter(): void {
    this.#hasFooter = true;
    const value = this.footer.encode();
    const fields = { kind: 'footer', encoding: 0, version: 0n, expiryMs: 0 } as const;
    this.add(encodeRecord({ ...fields, key: EMPTY, value }));
    this.closeBlock(FLAG_LAST);
  }

  /** Closes the descriptor without flushing or writing a footer. */
  close(): void {
    this.#file.close();
  }
}
