/** Backups on a file system. No call blocks the thread, because the folder may be remote. */
import { once } from 'node:events';
import { createReadStream, createWriteStream } from 'node:fs';
import { open, readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { codeOf } from '../../base/errors.js';
import { ignore } from '../../base/ignore.js';
import { systemRandom } from '../../base/random.js';
import type { BackupStorage, StoredFile } from './storage.js';

/** With the default, the backup would pause for each write. */
const WRITE_BUFFER_BYTES = 1024 * 1024;
const UNFINISHED = /^(.+)\.[0-9a-f]{12}\.part$/;
/** Some file systems cannot sync a folder, and its owner may forbid reading it. */
const CANNOT_SYNC = ['EINVAL', 'ENOTSUP', 'EACCES', 'EPERM'];

async function syncFolder(folder: string): Promise<void> {
  try {
    const handle = await open(folder, 'r');
    await handle.sync().finally(() => handle.close());
  } catch (error) {
    if (!CANNOT_SYNC.includes(codeOf(error) ?? '')) throw error;
  }
}

/** Writes a file that only its owner can read, by renaming a temporary file. */
export async function writeAtomically(
  path: string,
  write: (target: Writable) => Promise<void>,
): Promise<void> {
  // The name is random because another backup to the same file may be in progress.
  const tempPath = `${path}.${Buffer.from(systemRandom.bytes(6)).toString('hex')}.part`;
  const target = createWriteStream(tempPath, {
    mode: 0o600,
    flush: true,
    highWaterMark: WRITE_BUFFER_BYTES,
  });
  try {
    // Otherwise a write that fails at once could be cleaned up before the file is created.
    await once(target, 'open');
    await write(target);
    await rename(tempPath, path);
  } catch (error) {
    // Ignore a failed cleanup, so that it does not mask the original error.
    await rm(tempPath, { force: true }).catch(ignore);
    throw error;
  }
  await syncFolder(dirname(path));
}

export class FolderStorage implements BackupStorage {
  readonly #folder: string;
  readonly #signal: AbortSignal;

  private constructor(folder: string, signal: AbortSignal) {
    this.#folder = folder;
    this.#signal = signal;
  }

  /**
   * A missing folder is not created, because it may be on a volume that is not mounted. `signal`
   * ends the transfers.
   */
  static async open(folder: string, signal: AbortSignal): Promise<FolderStorage> {
    await stat(folder).catch((error: unknown) => {
      if (codeOf(error) !== 'ENOENT') throw error;
      throw new Error(`the folder ${folder} does not exist: mount its volume, or create it`);
    });
    return new FolderStorage(folder, signal);
  }

  locationOf(name: string): string {
    return join(this.#folder, name);
  }

  async list(): Promise<StoredFile[]> {
    const files: StoredFile[] = [];
    for (const name of await readdir(this.#folder)) {
      if (UNFINISHED.test(name)) continue;
      // Another node may have removed the file meanwhile.
      const stats = await stat(this.locationOf(name)).catch(ignore);
      if (stats?.isFile()) files.push({ name, bytes: stats.size });
    }
    return files;
  }

  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const signal = this.#signal;
    return writeAtomically(this.locationOf(name), (target) => pipeline(chunks, target, { signal }));
  }

  read(name: string): AsyncIterable<Uint8Array> {
    return createReadStream(this.locationOf(name), { signal: this.#signal });
  }

  remove(name: string): Promise<void> {
    return rm(this.locationOf(name), { force: true });
  }

  async removeUnfinished(isSelected: (name: string) => boolean): Promise<void> {
    for (const name of await readdir(this.#folder)) {
      const finalName = UNFINISHED.exec(name)?.[1];
      if (finalName !== undefined && isSelected(finalName)) await this.remove(name);
    }
  }
}
