/**
 * Makes keys of Orlop equal to those of Redis, which includes deleting them.
 *
 * If applications switch to Orlop while an import still follows, their keys go on expiring in
 * Redis, and one day Redis is flushed. That must not delete what they have written since. Redis
 * then has nothing more to copy, so such a key is recognized by a version above that of the last
 * copy.
 */
import { mapKeyOf } from '../../base/mapKey.js';
import { ForbiddenError } from '../../protocol/errors.js';
import { escapeControls } from '../formatValue.js';
import type { ItemReader } from '../itemReader.js';
import { deleteItem, readMeta } from './itemWriter.js';
import { type CopyOptions, isLoss, isStorable, KeyCopier, settleAll, tally } from './keyCopier.js';
import type { KeyInfo } from './redisSource.js';
import type { Page } from './sourceScan.js';

/** Further keys stay counted as skipped, even if they are deleted or copied later. */
const MAX_REMEMBERED_LOSSES = 100_000;

export class ForeignWriteError extends Error {}

export class KeySynchronizer {
  readonly copier: KeyCopier;
  /** The number of keys that Redis has and Orlop lacks, by reason. */
  readonly skipped = new Map<string, number>();
  /** The reasons by database and name. */
  readonly #losses = new Map<string, string>();
  /** The names of the streams in Redis, in Latin-1, by their database and name. */
  readonly streams = new Map<string, string>();
  readonly #target: ItemReader;

  constructor(target: ItemReader, options: Omit<CopyOptions, 'replace'>) {
    this.#target = target;
    const onCopy = ({ database }: Page, { key, type }: KeyInfo): void => {
      if (type !== 'stream' && this.streams.size === 0) return;
      const name = key.toString('latin1');
      if (type === 'stream') this.streams.set(`${database} ${name}`, name);
      else this.streams.delete(`${database} ${name}`);
    };
    this.copier = new KeyCopier(target, { ...options, replace: true, onCopy });
  }

  /** Call this before all keys are copied again. */
  forgetLosses(): void {
    this.skipped.clear();
    this.#losses.clear();
  }

  /** Copies each key, or deletes it if Redis lacks it or it cannot be copied. */
  async update(page: Page): Promise<void> {
    const skipped = await this.copier.copy(page);
    for (const key of page.keys) this.#recordLoss(page, key, skipped.get(key));
    await this.#delete(page, [...skipped.keys()]);
  }

  /** Deletes the keys that Redis lacks. */
  async prune(page: Page): Promise<void> {
    const missing = await Promise.all(page.keys.map((key) => page.source.lacks(key)));
    const keys = page.keys.filter((_, at) => missing[at]);
    await this.#delete(page, keys);
  }

  /** Resolves to the keys that Orlop has. Throws if another client has written one of them. */
  async checkOwn(page: Page, keys = page.keys): Promise<Buffer[]> {
    const versions = await Promise.all(keys.map((key) => this.#versionOf(page, key)));
    const highest = this.copier.version;
    const foreign = keys.find((_, at) => highest > 0n && (versions[at] ?? 0n) > highest);
    if (foreign === undefined) return keys.filter((_, at) => versions[at] !== undefined);
    const key = `${escapeControls(String(foreign))} in database ${page.target}`;
    throw new ForeignWriteError(`another client has written ${key} of Orlop`);
  }

  async #delete(page: Page, keys: readonly Buffer[]): Promise<void> {
    const present = await this.checkOwn(page, keys);
    await settleAll(present.map((key) => deleteItem(this.#target, page.target, key)));
  }

  async #versionOf({ target }: Page, key: Buffer): Promise<bigint | undefined> {
    try {
      if (!isStorable(target, key)) return undefined;
      return (await readMeta(this.#target, target, key)).version;
    } catch (error) {
      if (error instanceof ForbiddenError) return undefined;
      throw error;
    }
  }

  #recordLoss({ target }: Page, key: Buffer, reason: string | undefined): void {
    const isLost = reason !== undefined && isLoss(reason);
    if (!isLost && this.#losses.size === 0) return;
    const id = `${target} ${mapKeyOf(key)}`;
    const earlier = this.#losses.get(id);
    if (earlier !== undefined) tally(this.skipped, earlier, -1);
    this.#losses.delete(id);
    if (!isLost) return;
    tally(this.skipped, reason);
    if (this.#losses.size < MAX_REMEMBERED_LOSSES) this.#losses.set(id, reason);
  }
}
