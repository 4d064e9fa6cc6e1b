/**
 * The scheduled backups of one cluster in a storage, named `CLUSTER-20270110T030000Z.orlop` after
 * their start. No other file is ever removed, so clusters with different names can share a folder.
 */
import { messageOf } from '../../base/errors.js';
import { ignore } from '../../base/ignore.js';
import type { Logger } from '../../base/logger.js';
import type { DataKeys } from '../disk/encryption.js';
import { BackupReader } from './backupReader.js';
import type { BackupStorage } from './storage.js';

const TIME_AND_SUFFIX = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z\.orlop$/;

export interface SavedBackup {
  /** The path or URL, as `orlop restore` takes it. */
  readonly location: string;
  readonly startedMs: number;
  readonly bytes: number;
}

export interface BackupSeriesDeps {
  readonly storage: BackupStorage;
  readonly cluster: string;
  /** The keys with which the backups are encrypted. */
  readonly keys: DataKeys;
  readonly log: Logger;
}

export class BackupSeries {
  readonly #deps: BackupSeriesDeps;
  readonly #prefix: string;

  constructor(deps: BackupSeriesDeps) {
    this.#deps = deps;
    this.#prefix = `${deps.cluster}-`;
  }

  /** NaN for a file that is not of this series, so that no comparison selects it. */
  #startOf(name: string): number {
    const rest = name.slice(this.#prefix.length);
    if (!name.startsWith(this.#prefix) || !TIME_AND_SUFFIX.test(rest)) return Number.NaN;
    return Date.parse(rest.replace(TIME_AND_SUFFIX, '$1-$2-$3T$4:$5:$6Z'));
  }

  /** The newest comes first. Files from a clock that was ahead are left out. */
  async #listBefore(limitMs: number) {
    return (await this.#deps.storage.list())
      .map((file) => ({ ...file, startedMs: this.#startOf(file.name) }))
      .filter(({ startedMs }) => startedMs < limitMs)
      .sort((a, b) => b.startedMs - a.startedMs);
  }

  async newest(nowMs: number): Promise<SavedBackup | undefined> {
    const [file] = await this.#listBefore(nowMs);
    if (file === undefined) return undefined;
    const { name, startedMs, bytes } = file;
    return { location: this.#deps.storage.locationOf(name), startedMs, bytes };
  }

  /** Writes a backup and verifies it. Only then does it remove all but the newest `keep`. */
  async add(nowMs: number, chunks: AsyncIterable<Uint8Array>, keep: number): Promise<SavedBackup> {
    const { storage, log } = this.#deps;
    const name = `${this.#prefix}${new Date(nowMs).toISOString().replace(/[-:]|\.\d+/g, '')}.orlop`;
    const startedMs = this.#startOf(name);
    const warn = (error: unknown): void =>
      log.warn({ reason: messageOf(error) }, 'failed to remove old or unfinished backups');
    // This comes first, because the remains of a killed node may have filled the storage.
    await storage.removeUnfinished((other) => this.#startOf(other) < startedMs).catch(warn);
    await storage.write(name, chunks);
    const bytes = await this.#verify(name);
    await this.#removeBefore(startedMs, keep - 1).catch(warn);
    return { location: storage.locationOf(name), startedMs, bytes };
  }

  /** Reads a backup as a restore would, and resolves to its size. Removes one that fails. */
  async #verify(name: string): Promise<number> {
    const { storage, keys } = this.#deps;
    const reader = new BackupReader(Number.POSITIVE_INFINITY, ignore, keys);
    let bytes = 0;
    try {
      for await (const chunk of storage.read(name)) {
        reader.push(chunk);
        bytes += chunk.length;
      }
      reader.finish();
      return bytes;
    } catch (error) {
      await storage.remove(name).catch(ignore);
      throw new Error(`the verification failed: ${messageOf(error)}`, { cause: error });
    }
  }

  async #removeBefore(limitMs: number, spared: number): Promise<void> {
    const files = await this.#listBefore(limitMs);
    for (const { name } of files.slice(spared).reverse()) await this.#deps.storage.remove(name);
  }
}
