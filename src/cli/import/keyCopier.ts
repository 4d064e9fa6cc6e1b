/** Copies keys from Redis to Orlop in batches of bounded size, and counts what it skips. */
import { systemClock } from '../../base/clock.js';
import { ForbiddenError, NoSpaceError, TooLargeError } from '../../protocol/errors.js';
import { maxNameBytes } from '../../protocol/request.js';
import type { RawClient } from '../rawClient.js';
import { writeItem } from './itemWriter.js';
import { isSupportedType, type KeyInfo, SourceError } from './redisSource.js';
import type { Page } from './sourceScan.js';

/** Skips that lose nothing: Orlop has the key already, or Redis no longer has it. */
const EXISTS = 'already in Orlop';
const EXPIRED = 'expired or deleted during the import';
export const TOO_LARGE = 'too large';
export const NO_SPACE = 'for which a quota or the memory has no room';
export const EXPIRING_FIELDS = 'with hash fields that expire';

/** Error replies that concern one key, by their first word. Any other ends the import. */
const KEY_ERRORS: Readonly<Record<string, string>> = {
  WRONGTYPE: 'changed type during the import',
  MOVED: 'moved to another master during the import',
  ASK: 'moved to another master during the import',
  NOPERM: 'not readable by the Redis user',
};

/** Bounds the memory of this process, and the output that Redis buffers for it. */
const BATCH_BYTES = 4 * 1024 * 1024;
const BATCH_KEYS = 500;

export interface CopyOptions {
  readonly replace: boolean;
  /** A key that takes more memory in Redis is not read, because reading it would block Redis. */
  readonly maxBytes: number;
  /** Called for each key that is skipped, with a phrase such as `too large`. */
  readonly onSkip: (key: Buffer, reason: string) => void;
}

/** Whether a key skipped for `reason` is in Redis but missing from Orlop. */
export const isLoss = (reason: string): boolean => reason !== EXISTS && reason !== EXPIRED;

/** `maxKeys` can only lower the default limit. */
export function* inBatches<T extends { readonly bytes: number }>(
  infos: readonly T[],
  maxKeys = BATCH_KEYS,
): Generator<T[]> {
  const limit = Math.min(maxKeys, BATCH_KEYS);
  let batch: T[] = [];
  let bytes = 0;
  for (const info of infos) {
    if (batch.length === limit || (batch.length > 0 && bytes + info.bytes > BATCH_BYTES)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(info);
    bytes += info.bytes;
  }
  yield batch;
}

/** Why a key cannot go into `database`, as far as its description tells. */
export function reasonToSkip(
  { key, type, bytes }: KeyInfo,
  database: number,
  maxBytes: number,
): string | undefined {
  if (type === 'none') return EXPIRED;
  if (!isSupportedType(type)) return `of the unsupported type ${type}`;
  if (key.length === 0 || key.length > maxNameBytes(database, key))
    return 'with an empty or too long name';
  return bytes > maxBytes ? TOO_LARGE : undefined;
}

/** Undefined if the error concerns more than one key. */
export function reasonOf(error: unknown): string | undefined {
  if (error instanceof TooLargeError) return TOO_LARGE;
  if (error instanceof NoSpaceError) return NO_SPACE;
  if (error instanceof ForbiddenError) return 'not writable by the Orlop user';
  return error instanceof SourceError ? KEY_ERRORS[error.prefix] : undefined;
}

export class KeyCopier {
  imported = 0;
  /** The number of skipped keys, by reason. */
  readonly skipped = new Map<string, number>();
  readonly #target: RawClient;
  readonly #options: CopyOptions;

  constructor(target: RawClient, options: CopyOptions) {
    this.#target = target;
    this.#options = options;
  }

  /** Copies one page of a scan. Throws if Redis or Orlop fails for a reason other than one key. */
  async copy(page: Page): Promise<void> {
    const { source, target, keys } = page;
    const copyable: KeyInfo[] = [];
    await Promise.all(
      keys.map((key) =>
        this.#attempt(key, async () => {
          const info = await source.describe(key);
          const reason = reasonToSkip(info, target, this.#options.maxBytes);
          if (reason === undefined) copyable.push(info);
          return reason;
        }),
      ),
    );
    for (const batch of inBatches(copyable))
      await Promise.all(batch.map((info) => this.#attempt(info.key, () => this.#one(page, info))));
  }

  async #one({ source, target }: Page, info: KeyInfo): Promise<string | undefined> {
    const startMs = systemClock.monotonicMs();
    const item = await source.read(info);
    if (item === undefined) return EXPIRED;
    if (item.hasExpiringFields) return EXPIRING_FIELDS;
    // A relative TTL does not depend on the clocks of Redis and Orlop agreeing.
    const ttl = Math.floor(item.ttlMs - (systemClock.monotonicMs() - startMs));
    if (ttl < 1) return EXPIRED;
    const options = { ttl, ifAbsent: !this.#options.replace };
    if (!(await writeItem(this.#target, target, info.key, item.value, options))) return EXISTS;
    this.imported++;
    return undefined;
  }

  /** Runs a step that resolves to a reason to skip the key, or to undefined. */
  async #attempt(key: Buffer, step: () => Promise<string | undefined>): Promise<void> {
    let reason: string | undefined;
    try {
      reason = await step();
    } catch (error) {
      reason = reasonOf(error);
      if (reason === undefined) throw error;
    }
    if (reason === undefined) return;
    this.skipped.set(reason, (this.skipped.get(reason) ?? 0) + 1);
    this.#options.onSkip(key, reason);
  }
}
