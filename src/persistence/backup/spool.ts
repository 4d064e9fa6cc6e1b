/**
 * FIFO byte queue in a temporary file, for a backup upload that arrives faster than it can be
 * restored. The file is never synced, so it normally stays in the page cache.
 */
import { tmpdir } from 'node:os';
import { createTempFile, systemDevice, writeFully } from '../disk/device.js';

const CHUNK_BYTES = 128 * 1024;
/** Maximum share of the free disk space, because the log may be on the same disk. */
const MAX_DISK_SHARE = 0.5;

/** Methods propagate I/O errors. */
export class Spool {
  readonly #maxBytes = MAX_DISK_SHARE * systemDevice.freeBytes(tmpdir());
  readonly #chunk = new Uint8Array(CHUNK_BYTES);
  readonly #file = createTempFile();
  #from = 0;
  #to = 0;

  get isEmpty(): boolean {
    return this.#from === this.#to;
  }

  /** Appends bytes. Throws `ENOSPC` if the spool would exceed its share of the disk. */
  add(bytes: Uint8Array): void {
    if (this.isEmpty) [this.#from, this.#to] = [0, 0];
    if (this.#to + bytes.length > this.#maxBytes) {
      throw Object.assign(new Error('the spool is full'), { code: 'ENOSPC' });
    }
    writeFully(this.#file, bytes, this.#to);
    this.#to += bytes.length;
  }

  /** Dequeues the next chunk, as a view that is valid until the next call. */
  take(): Uint8Array {
    const wanted = Math.min(CHUNK_BYTES, this.#to - this.#from);
    const length = this.#file.read(this.#chunk, 0, wanted, this.#from);
    this.#from += length;
    return this.#chunk.subarray(0, length);
  }

  close(): void {
    this.#file.close();
  }
}
