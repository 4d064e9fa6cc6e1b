/**
 * Non-blocking point reads from the log, for the disk tier. The caller supplies the file, block
 * offset, key and version, but the file may have been removed, rewritten or damaged since. A record
 * is returned only if the block checksum is valid and key, version and length all match.
 *
 * Blocks are small (`BLOCK_BYTES`), so one read fetches the whole block. Files stay open while in
 * use. A file that compaction has unlinked remains readable, and its contents remain correct
 * because a version's value never changes.
 */
import type { AsyncDevice, AsyncFile } from '../disk/asyncDevice.js';
import { type DataKeys, type FileCipher, TAG_BYTES } from '../disk/encryption.js';
import { logPath } from '../disk/fileNames.js';
import { BLOCK_HEADER_BYTES, blockLength, verifyBlock } from '../format/block.js';
import { decodeFileHeader, FILE_HEADER_BYTES, seedOf } from '../format/fileHeader.js';
import type { BlockLocation } from '../format/location.js';
import { BLOCK_BYTES } from '../format/logFile.js';
import { RecordCursor, recordBytes } from '../format/record.js';

/** Limit on cached open files; exceeded only while more are being read at once. */
const MAX_OPEN_FILES = 64;
/** Limit on pooled buffers for normal-sized blocks. */
const MAX_POOLED_BUFFERS = 16;
const POOLED_BUFFER_BYTES = BLOCK_HEADER_BYTES + BLOCK_BYTES + TAG_BYTES;

export interface RecordLookup extends BlockLocation {
  readonly key: Uint8Array;
  readonly version: bigint;
  /** Value length in bytes. */
  readonly length: number;
}

export interface RecordReaderDeps {
  readonly device: AsyncDevice;
  readonly folder: string;
  readonly keys: DataKeys;
}

interface OpenFile {
  readonly file: AsyncFile;
  /** Seed for the block checksums. */
  readonly seed: number;
  readonly cipher: FileCipher | undefined;
}

interface Entry {
  readonly opening: Promise<OpenFile | undefined>;
  refCount: number;
  /** Value of the read counter at the last use, for LRU eviction. */
  lastRead: number;
}

export class RecordReader {
  readonly #deps: RecordReaderDeps;
  readonly #files = new Map<number, Entry>();
  readonly #cursor = new RecordCursor();
  #buffers: Uint8Array<ArrayBuffer>[] = [];
  #reads = 0;
  /** Value of the read counter at the last `closeIdle`. */
  #readsAtLastSweep = 0;

  constructor(deps: RecordReaderDeps) {
    this.#deps = deps;
  }

  /**
   * Calls `use` with the value, a view valid only during the call, and resolves to its result.
   * Resolves to undefined if the record is not found. Rejects on I/O errors.
   */
  async read<T>(lookup: RecordLookup, use: (value: Uint8Array) => T): Promise<T | undefined> {
    const entry = this.#files.get(lookup.file) ?? this.#addEntry(lookup.file);
    entry.refCount++;
    entry.lastRead = ++this.#reads;
    try {
      const open = await entry.opening;
      return open && (await this.#readFrom(open, lookup, use));
    } finally {
      entry.refCount--;
      this.#closeSurplus();
    }
  }

  /** Closes the files that have not been read since the previous call. */
  closeIdle(): void {
    for (const [number, entry] of this.#files) {
      if (entry.lastRead <= this.#readsAtLastSweep && entry.refCount === 0)
        this.#closeEntry(number, entry);
    }
    this.#readsAtLastSweep = this.#reads;
  }

  /** Closes all files. No read may be in flight. */
  close(): void {
    for (const [number, entry] of this.#files) this.#closeEntry(number, entry);
  }

  #addEntry(number: number): Entry {
    const entry = { opening: this.#open(number), refCount: 0, lastRead: 0 };
    this.#files.set(number, entry);
    // Do not cache a failed open: the next read retries it.
    entry.opening.then(
      (open) => open === undefined && this.#files.delete(number),
      () => this.#files.delete(number),
    );
    return entry;
  }

  /** Resolves to undefined if the header is invalid or has a different file number. */
  async #open(number: number): Promise<OpenFile | undefined> {
    const { device, folder, keys } = this.#deps;
    const path = logPath(folder, number);
    const file = await device.openToRead(path);
    try {
      const headerBytes = new Uint8Array(FILE_HEADER_BYTES);
      await readUpTo(file, headerBytes, FILE_HEADER_BYTES, 0);
      const header = decodeFileHeader(headerBytes);
      if (typeof header !== 'string' && header.number === number) {
        const cipher = keys.cipherOf(header.keyId, header.salt, path);
        return { file, seed: seedOf(headerBytes), cipher };
      }
    } catch (error) {
      file.close();
      throw error;
    }
    file.close();
    return undefined;
  }

  async #readFrom<T>(
    { file, seed, cipher }: OpenFile,
    lookup: RecordLookup,
    use: (value: Uint8Array) => T,
  ): Promise<T | undefined> {
    const record = recordBytes(lookup.key.length, lookup.length);
    const maxBytes = BLOCK_HEADER_BYTES + Math.max(BLOCK_BYTES, record) + TAG_BYTES;
    const buffer = maxBytes === POOLED_BUFFER_BYTES ? this.#takeBuffer() : new Uint8Array(maxBytes);
    try {
      const count = await readUpTo(file, buffer, maxBytes, lookup.offset);
      if (count < BLOCK_HEADER_BYTES) return undefined;
      const length = blockLength(buffer, 0);
      if (length === 0 || length > count) return undefined;
      const block = verifyBlock(buffer, 0, seed, lookup.offset);
      if (typeof block === 'string') return undefined;
      if (cipher && !cipher.decrypt(buffer, 0, BLOCK_HEADER_BYTES, length, block.number))
        return undefined;
      const value = this.#find(buffer, cipher ? length - TAG_BYTES : length, lookup);
      return value && use(value);
    } finally {
      if (maxBytes === POOLED_BUFFER_BYTES && this.#buffers.length < MAX_POOLED_BUFFERS)
        this.#buffers.push(buffer);
    }
  }

  /** A version can return with another value after its eviction, so the last match counts. */
  #find(block: Uint8Array, end: number, { key, version, length }: RecordLookup) {
    const cursor = this.#cursor;
    let value: Uint8Array | undefined;
    cursor.reset(block, BLOCK_HEADER_BYTES, end);
    while (cursor.next()) {
      if (cursor.kind !== 'put' || cursor.valueLength !== length) continue;
      if (cursor.version() === version && Buffer.compare(cursor.key(), key) === 0)
        value = cursor.value();
    }
    return value;
  }

  #takeBuffer(): Uint8Array<ArrayBuffer> {
    return this.#buffers.pop() ?? new Uint8Array(POOLED_BUFFER_BYTES);
  }

  #closeSurplus(): void {
    const surplus = this.#files.size - MAX_OPEN_FILES;
    if (surplus <= 0) return;
    const idle = [...this.#files].filter(([, { refCount }]) => refCount === 0);
    idle.sort(([, a], [, b]) => a.lastRead - b.lastRead);
    for (const [number, entry] of idle.slice(0, surplus)) this.#closeEntry(number, entry);
  }

  #closeEntry(number: number, { opening }: Entry): void {
    this.#files.delete(number);
    opening.then(
      (open) => open?.file.close(),
      () => {},
    );
  }
}

/** Reads until `length` bytes or EOF. Resolves to the number of bytes read. */
async function readUpTo(
  file: AsyncFile,
  bytes: Uint8Array,
  length: number,
  offset: number,
): Promise<number> {
  let done = 0;
  while (done < length) {
    const count = await file.read(bytes.subarray(done), length - done, offset + done);
    if (count === 0) break;
    done += count;
  }
  return done;
}
