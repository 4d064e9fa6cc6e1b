/**
 * What has come of a backup before there is room for it, first in, first out. It is in a file of the
 * folder for temporary files that has no name, so nobody opens it and it ends with the process.
 * The file is never synced: as a rule it lives in the kernel's cache alone.
 */
import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const PIECE_BYTES = 128 * 1024;

function namelessFile(): number {
  const folder = mkdtempSync(join(tmpdir(), 'orlop-'));
  try {
    return openSync(join(folder, 'spool'), 'wx+', 0o600);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** See the top of this file. Making and using one throws what the file system throws. */
export class Spool {
  readonly #file = namelessFile();
  readonly #piece = new Uint8Array(PIECE_BYTES);
  #from = 0;
  #to = 0;

  /** Whether all that was added was taken. */
  get isEmpty(): boolean {
    return this.#from === this.#to;
  }

  /** Adds bytes at the end. */
  add(bytes: Uint8Array): void {
    if (this.isEmpty) [this.#from, this.#to] = [0, 0];
    for (let at = 0; at < bytes.length; ) {
      at += writeSync(this.#file, bytes, at, bytes.length - at, this.#to + at);
    }
    this.#to += bytes.length;
  }

  /** Takes some of the oldest bytes, as a view that holds until the next call. */
  take(): Uint8Array {
    const wanted = Math.min(PIECE_BYTES, this.#to - this.#from);
    const length = readSync(this.#file, this.#piece, 0, wanted, this.#from);
    this.#from += length;
    return this.#piece.subarray(0, length);
  }

  /** Gives the room back. */
  close(): void {
    closeSync(this.#file);
  }
}
