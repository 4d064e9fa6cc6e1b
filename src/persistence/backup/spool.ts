/**
 * What has come of a backup before there is room for it, first in, first out. Its file is never
 * synced: as a rule it lives in the kernel's cache alone.
 */
import { tmpdir } from 'node:os';
import { namelessFile, systemDevice, writeFully } from '../disk/device.js';

const PIECE_BYTES = 128 * 1024;
/** Of what is free on its disk, a spool takes so much at most: the log may be there, too. */
const ROOM_SHARE = 0.5;

/** See the top of this file. Throws what its file throws. */
export class Spool {
  readonly #maxBytes = ROOM_SHARE * systemDevice.freeBytes(tmpdir());
  readonly #piece = new Uint8Array(PIECE_BYTES);
  readonly #file = namelessFile();
  #from = 0;
  #to = 0;

  /** Whether all that was added was taken. */
  get isEmpty(): boolean {
    return this.#from === this.#to;
  }

  /** Adds bytes at the end. Throws `ENOSPC` when they are more than its share of the disk. */
  add(bytes: Uint8Array): void {
    if (this.isEmpty) [this.#from, this.#to] = [0, 0];
    if (this.#to + bytes.length > this.#maxBytes) {
      throw Object.assign(new Error('the spool is full'), { code: 'ENOSPC' });
    }
    writeFully(this.#file, bytes, this.#to);
    this.#to += bytes.length;
  }

  /** Takes some of the oldest bytes, as a view that holds until the next call. */
  take(): Uint8Array {
    const wanted = Math.min(PIECE_BYTES, this.#to - this.#from);
    const length = this.#file.read(this.#piece, 0, wanted, this.#from);
    this.#from += length;
    return this.#piece.subarray(0, length);
  }

  /** Closes the file. */
  close(): void {
    this.#file.close();
  }
}
