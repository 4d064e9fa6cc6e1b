/**
 * A file that is appended to and replaced as a whole, without blocking the calling thread. It takes
 * callbacks so that the simulator can implement it.
 */
import { constants, write } from 'node:fs';
import { type FileHandle, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { ignore } from '../../base/ignore.js';
import { TEMP_SUFFIX } from './atomicFile.js';
import { FILE_MODE, syncFolderAsync } from './device.js';

/** Called once, never synchronously, with a Node system error on failure. */
export type WriteCallback = (error?: unknown) => void;

/** Operations must not overlap, except for `close`. */
export interface AppendFile {
  /** Appends to the last committed replacement, and makes the bytes durable. */
  append(bytes: Uint8Array, done: WriteCallback): void;
  /** Starts a temporary file with these bytes, in place of any unfinished one. */
  createReplacement(bytes: Uint8Array, done: WriteCallback): void;
  appendToReplacement(bytes: Uint8Array, done: WriteCallback): void;
  /** Atomically and durably replaces the file with the temporary one. */
  commitReplacement(done: WriteCallback): void;
  /** Waits for the operation in progress. Later operations never complete. */
  close(done: () => void): void;
}

/** With O_DSYNC a write includes its sync, which saves a round trip to the thread pool. */
const FLAGS = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_DSYNC;

/** `FileHandle.writeFile` costs several times as much CPU for a small write. */
function writeFully({ fd }: FileHandle, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    const writeFrom = (at: number): void =>
      write(fd, bytes, at, bytes.length - at, null, (error, count) => {
        if (error !== null) reject(error);
        else if (at + count < bytes.length) writeFrom(at + count);
        else resolve();
      });
    writeFrom(0);
  });
}

export class SystemAppendFile implements AppendFile {
  readonly #path: string;
  readonly #tempPath: string;
  #file: FileHandle | undefined;
  #replacement: FileHandle | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(path: string) {
    this.#path = path;
    this.#tempPath = `${path}${TEMP_SUFFIX}`;
  }

  #run(operation: () => Promise<void>, done: WriteCallback): void {
    if (this.#isClosed) return;
    this.#running = operation();
    this.#running.then(() => done(), done);
  }

  append(bytes: Uint8Array, done: WriteCallback): void {
    this.#run(() => writeFully(this.#file as FileHandle, bytes), done);
  }

  createReplacement(bytes: Uint8Array, done: WriteCallback): void {
    this.#run(async () => {
      await this.#discardReplacement();
      this.#replacement = await open(this.#tempPath, FLAGS, FILE_MODE);
      await this.#writeReplacement(bytes);
    }, done);
  }

  appendToReplacement(bytes: Uint8Array, done: WriteCallback): void {
    this.#run(() => this.#writeReplacement(bytes), done);
  }

  async #writeReplacement(bytes: Uint8Array): Promise<void> {
    try {
      await writeFully(this.#replacement as FileHandle, bytes);
    } catch (error) {
      // It would keep the last free bytes of the disk, which a smaller file may need.
      await this.#discardReplacement().catch(ignore);
      throw error;
    }
  }

  commitReplacement(done: WriteCallback): void {
    this.#run(async () => {
      await rename(this.#tempPath, this.#path);
      const old = this.#file;
      [this.#file, this.#replacement] = [this.#replacement, undefined];
      await old?.close();
      await syncFolderAsync(dirname(this.#path));
    }, done);
  }

  async #discardReplacement(): Promise<void> {
    const replacement = this.#replacement;
    this.#replacement = undefined;
    await replacement?.close();
    if (replacement !== undefined) await rm(this.#tempPath, { force: true });
  }

  close(done: () => void): void {
    this.#isClosed = true;
    void Promise.allSettled([this.#running])
      .then(() => Promise.allSettled([this.#discardReplacement(), this.#file?.close()]))
      .then(() => done());
  }
}
