/** Copies keys from Redis to Orlop in batches of bounded size, and counts what it skips. */
import { systemClock } from '../../base/clock.js';
import { higherVersion, storedKey } from '../../base/databases.js';
import { MIB } from '../../base/sizes.js';
import { collectionTypeOf, packedFormOf } from '../../protocol/collections.js';
import {
  CommandError,
  CorruptError,
  ForbiddenError,
  NoSpaceError,
  TooLargeError,
  WrongTypeError,
} from '../../protocol/errors.js';
import { packedElements } from '../../protocol/packed.js';
import { maxNameBytes } from '../../protocol/request.js';
import { SECTION, withLastId } from '../../protocol/streams.js';
import { MAX_TTL_MS } from '../../protocol/wire.js';
import type { Item, ItemReader } from '../itemReader.js';
import { readMeta, writeItem } from './itemWriter.js';
import { LargeCopies } from './largeCopies.js';
import { isSupportedType, type KeyInfo, parseScore, type SourceItem } from './redisSource.js';
import { SourceError } from './respConnection.js';
import type { Page } from './sourceScan.js';

/** Skips that lose nothing: Orlop has the value already, or Redis no longer has it. */
const EXISTS = 'already in Orlop';
const EXPIRED = 'expired or deleted during the import';
export const DIFFERENT = 'already in Orlop with another value';
export const TOO_LARGE = 'too large';
export const NO_SPACE = 'for which a quota or the memory has no room';

/** Error replies that concern one key, by their first word. Any other ends the import. */
const KEY_ERRORS: Readonly<Record<string, string>> = {
  WRONGTYPE: 'changed type during the import',
  MOVED: 'moved to another master during the import',
  ASK: 'moved to another master during the import',
  ERR: 'refused by Redis',
  NOPERM: 'not readable by the Redis user',
};

/** Bounds the memory of this process, and the output that Redis buffers for it. */
const BATCH_BYTES = 4 * MIB;
const BATCH_KEYS = 500;
/** The writers wait for a comparison, so it leaves out larger keys. */
const MAX_COMPARED_BYTES = MIB;

export interface CopyOptions {
  readonly replace: boolean;
  /** A key that takes more memory in Redis is not read, because reading it would block Redis. */
  readonly maxBytes: number;
  /** A write may take that long, so TTLs that differ by less are equal. */
  readonly timeoutMs: number;
  /** Called for each key that is skipped, with a phrase such as `too large`. */
  readonly onSkip: (key: Buffer, reason: string) => void;
  /** Called for each key that is about to be copied, also if Redis lacks it. */
  readonly onCopy?: (page: Page, info: KeyInfo) => void;
  /** Replaces the exact comparison of values. */
  readonly isSameValue?: (item: SourceItem, stored: Item) => boolean;
}

/** Whether a key skipped for `reason` is in Redis but missing from Orlop. */
export const isLoss = (reason: string): boolean => reason !== EXISTS && reason !== EXPIRED;

export const isStorable = (database: number, key: Buffer): boolean =>
  key.length > 0 && key.length <= maxNameBytes(database, key);

/** Adds to a count, and drops it at zero. */
export function tally(counts: Map<string, number>, name: string, count = 1): void {
  if (counts.set(name, (counts.get(name) ?? 0) + count).get(name) === 0) counts.delete(name);
}

/** `Promise.all` that fails only after all have ended, so that no write overtakes a later one. */
export async function settleAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  try {
    return await Promise.all(promises);
  } catch (error) {
    await Promise.allSettled(promises);
    throw error;
  }
}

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
  if (!isStorable(database, key)) return 'with an empty or too long name';
  return bytes > maxBytes ? TOO_LARGE : undefined;
}

/** Undefined if the error concerns more than one key. */
function reasonOf(error: unknown): string | undefined {
  if (error instanceof TooLargeError) return TOO_LARGE;
  if (error instanceof NoSpaceError) return NO_SPACE;
  if (error instanceof ForbiddenError) return 'not writable by the Orlop user';
  if ([CommandError, CorruptError, WrongTypeError].some((kind) => error instanceof kind))
    return `refused by Orlop: ${(error as Error).message}`;
  return error instanceof SourceError ? KEY_ERRORS[error.prefix] : undefined;
}

/** Rethrows an error that concerns more than one key. */
export function skipReasonOf(error: unknown): string {
  const reason = reasonOf(error);
  if (reason === undefined) throw error;
  return reason;
}

/** Redis reports the last id of a stream, which a stored header may lack. The text is Latin-1. */
function completeHeader(members: Map<string, (string | number)[]>, lastMember: string): void {
  const element = members.get(String.fromCharCode(SECTION.header)) ?? [];
  const header = withLastId(
    Buffer.from(`${element[0]}`, 'latin1'),
    Buffer.from(lastMember, 'latin1'),
  );
  element[0] = header.toString('latin1');
}

/** Ignores the order of all elements but those of a list. `partOf` selects what counts. */
export function isSameValue(
  { type, value, deadlines }: SourceItem,
  stored: Item,
  partOf = (_member: string, value: string) => value,
): boolean {
  const storedType = collectionTypeOf(stored.fields.encoding);
  if (type !== (storedType ?? 'string')) return false;
  if (storedType === undefined) return (value as Buffer).equals(stored.value);
  const words = (value as readonly Buffer[]).map((word) => word.toString('latin1'));
  const step = type === 'list' || type === 'set' ? 1 : 2;
  const form = packedFormOf(stored.fields.encoding) ?? storedType;
  const nowMs = systemClock.nowMs();
  const elements = packedElements(form, stored.value).filter(([, , deadline]) => deadline > nowMs);
  if (elements.length * step !== words.length) return false;
  if (type === 'list') return elements.every(([element], at) => element === words[at]);
  const members = new Map(elements.map(([member, ...rest]) => [member, rest]));
  if (type === 'stream') completeHeader(members, elements.at(-1)?.[0] ?? '');
  return elements.every((_, index) => {
    const [first = '', second = ''] = words.slice(index * step, (index + 1) * step);
    if (type === 'zset') return members.get(second)?.[0] === parseScore(first);
    const [storedValue, deadline] = members.get(first) ?? [];
    if (deadline !== (deadlines?.[index] ?? Infinity)) return false;
    return partOf(first, String(storedValue)) === partOf(first, second);
  });
}

/** A TTL that was lowered to the maximum has run down since, so the longest ones count as equal. */
const COMPARED_TTL_MS = 0.9 * MAX_TTL_MS;

/** Keeps Infinity, which means no expiry. */
const limited = (ttlMs: number, maxMs: number): number =>
  Number.isFinite(ttlMs) ? Math.min(ttlMs, maxMs) : ttlMs;

/** Resolves to a reason to skip the key, or to undefined. */
type Step = (info: KeyInfo) => Promise<string | undefined>;

/** Its methods throw if Redis or Orlop fails for a reason other than one key. */
export class KeyCopier {
  imported = 0;
  /** The highest version that it has written; 0n if that is unknown. */
  version = 0n;
  /** Replace it to start a new measurement. */
  largeCopies = new LargeCopies();
  #hasFailedWrite = false;
  readonly #target: ItemReader;
  readonly #options: CopyOptions;

  constructor(target: ItemReader, options: CopyOptions) {
    this.#target = target;
    this.#options = options;
  }

  /** Resolves to the keys that were skipped, with their reasons. */
  async copy(page: Page): Promise<Map<Buffer, string>> {
    const { maxBytes, onSkip } = this.#options;
    const skipped = await forEachKey(page, maxBytes, (info) => this.#copyKey(page, info)).finally(
      () => {
        if (this.#hasFailedWrite) this.version = 0n;
        this.#hasFailedWrite = false;
      },
    );
    for (const [key, reason] of skipped) onSkip(key, reason);
    return skipped;
  }

  /** Resolves to the keys that are `DIFFERENT`, or that have a reason not to be compared. */
  compare(page: Page): Promise<Map<Buffer, string>> {
    const maxBytes = Math.min(this.#options.maxBytes, MAX_COMPARED_BYTES);
    return forEachKey(page, maxBytes, async (info) => {
      const item = await page.source.read(info);
      const { ttlMs = 0 } = await readMeta(this.#target, page.target, info.key);
      const differenceMs =
        limited(ttlMs, COMPARED_TTL_MS) - limited(item?.ttlMs ?? 0, COMPARED_TTL_MS);
      // The difference of two infinities is NaN.
      if (Math.abs(differenceMs) > this.#options.timeoutMs) return DIFFERENT;
      return item && (await this.#hasOtherValue(page, info.key, item)) ? DIFFERENT : undefined;
    });
  }

  async #copyKey(page: Page, info: KeyInfo): Promise<string | undefined> {
    this.#options.onCopy?.(page, info);
    const startMs = systemClock.monotonicMs();
    const item = await page.source.read(info);
    if (item === undefined) return EXPIRED;
    // A relative TTL does not depend on the clocks of Redis and Orlop agreeing.
    const ttl = Math.floor(limited(item.ttlMs, MAX_TTL_MS) - (systemClock.monotonicMs() - startMs));
    if (ttl < 1) return EXPIRED;
    const options = { ttl, ifAbsent: !this.#options.replace };
    let version: bigint | undefined;
    try {
      version = await writeItem(this.#target, page.target, info.key, item, options);
    } catch (error) {
      // It may have been applied, with a version that this process never learns.
      this.#hasFailedWrite ||= reasonOf(error) === undefined;
      throw error;
    } finally {
      this.largeCopies.add(info.key, page.database, item, startMs, systemClock.monotonicMs());
    }
    // One INCR or HSET in Orlop creates a key that lacks all the rest of its value.
    if (version === undefined)
      return (await this.#hasOtherValue(page, info.key, item)) ? DIFFERENT : EXISTS;
    this.version = higherVersion(this.version, version);
    this.imported++;
    return undefined;
  }

  async #hasOtherValue({ target }: Page, key: Buffer, item: SourceItem): Promise<boolean> {
    const [stored] = await this.#target.read([storedKey(target, key)]);
    return stored !== undefined && !(this.#options.isSameValue ?? isSameValue)(item, stored);
  }
}

/** Runs `step` for each key that Orlop can hold, also if Redis lacks it. Collects the reasons. */
async function forEachKey(page: Page, maxBytes: number, step: Step): Promise<Map<Buffer, string>> {
  const reasons = new Map<Buffer, string>();
  const attempt = (key: Buffer, result: Promise<string | undefined>): Promise<unknown> =>
    result.then(
      (reason) => reason !== undefined && reasons.set(key, reason),
      (error) => reasons.set(key, skipReasonOf(error)),
    );
  const infos: KeyInfo[] = [];
  const select = (info: KeyInfo): string | undefined => {
    const reason = reasonToSkip(info, page.target, maxBytes);
    const isAbsent = reason === EXPIRED && isStorable(page.target, info.key);
    if (reason !== undefined && !isAbsent) return reason;
    infos.push(info);
    return undefined;
  };
  await Promise.all(page.keys.map((key) => attempt(key, page.source.describe(key).then(select))));
  for (const batch of inBatches(infos))
    await settleAll(batch.map((info) => attempt(info.key, step(info))));
  return reasons;
}
