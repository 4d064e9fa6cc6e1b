/** The Raft file of a simulated host. A crash can tear the write in progress. */

import type { AppendFile, WriteCallback } from '../../src/persistence/disk/appendFile.js';
import { NO_KEYS } from '../../src/persistence/disk/encryption.js';
import { FileStorage, readRaftFile } from '../../src/strong/storage.js';
import { SILENT_LOG } from '../support/silentLog.js';
import type { Host } from './host.js';

const SYNC_MS = { min: 0.1, max: 8 };
/** Small, so that the file is rewritten often. */
const MIN_REWRITE_BYTES = 8 * 1024;

export class RaftDisk implements AppendFile {
  /** The durable contents; undefined if there is no file. */
  chunks: Uint8Array[] | undefined;
  /** Added to the time of each operation. */
  extraDelayMs = 0;
  /** While set, operations fail with this code. */
  errorCode: string | undefined;
  readonly #host: Host;
  #replacement: Uint8Array[] = [];
  #appending: Uint8Array | undefined;

  constructor(host: Host) {
    this.#host = host;
  }

  /** Recovers the file as a starting node does. Throws if it is corrupt. */
  open(): FileStorage {
    const { random, timers } = this.#host;
    const torn = this.#appending;
    this.#appending = undefined;
    if (torn !== undefined) this.chunks?.push(torn.subarray(0, random.below(2 * torn.length)));
    const file = this.chunks && Buffer.concat(this.chunks);
    const recovered = file ? readRaftFile(file, NO_KEYS, 'cluster.raft') : new Map();
    const deps = { random, timers, keys: NO_KEYS, log: SILENT_LOG };
    return new FileStorage({ ...deps, file: this, minRewriteBytes: MIN_REWRITE_BYTES }, recovered);
  }

  #later(effect: () => void, done: WriteCallback): void {
    const { random, timers } = this.#host;
    const delayMs = SYNC_MS.min + random.fraction() ** 3 * SYNC_MS.max + this.extraDelayMs;
    timers.after(delayMs, () => {
      const { errorCode: code } = this;
      if (code === undefined) effect();
      done(code === undefined ? undefined : Object.assign(new Error(code), { code }));
    });
  }

  append(bytes: Uint8Array, done: WriteCallback): void {
    this.#appending = bytes;
    this.#later(() => {
      this.#appending = undefined;
      this.chunks?.push(bytes);
    }, done);
  }

  createReplacement(bytes: Uint8Array, done: WriteCallback): void {
    this.#later(() => {
      this.#replacement = [bytes];
    }, done);
  }

  appendToReplacement(bytes: Uint8Array, done: WriteCallback): void {
    this.#later(() => this.#replacement.push(bytes), done);
  }

  commitReplacement(done: WriteCallback): void {
    this.#later(() => {
      this.#appending = undefined;
      this.chunks = this.#replacement;
    }, done);
  }

  close(done: () => void): void {
    done();
  }
}
