/**
 * The revalidations of Next.js's tags, which both of its cache handlers share
 * (docs/guides/adapters.md).
 *
 * A tag has two records: its last immediate revalidation, and its last one that lets entries be
 * served while they are renewed. An entry stores the versions of these keys, and is fresh while
 * they are unchanged. A missing record is created with a new version, so an eviction can only cause
 * misses. Clocks are compared only for the tags that were unknown when a computation started.
 */
import { systemClock } from '../base/clock.js';
import type { KeyNamespace } from './keyNamespace.js';

/** The second argument of a revalidation. Without it, entries expire at once. */
export interface Durations {
  /** How long entries may still be served, in seconds. Default: without limit. */
  readonly expire?: number | undefined;
}

interface Revalidation {
  readonly atMs: number;
  /** Earlier entries are stale until this time, and then expired. */
  readonly expiresAtMs: number;
  /** The record was missing at `atMs`, so the revalidations before then are unknown. */
  readonly isPlaceholder: boolean;
}

interface VersionedRecord {
  readonly value: Revalidation;
  readonly version: bigint;
}

/** The current records of some tags, by name. */
export type Records = ReadonlyMap<string, VersionedRecord>;

/** Stored with an entry: the start of its computation, and the versions of the records then. */
export interface Snapshot {
  readonly startMs: number;
  readonly versions: ReadonlyMap<string, bigint>;
}

export type Freshness = 'fresh' | 'stale' | 'expired';

/** Next.js turns `revalidatePath` into tags that start with this. */
const PATH_TAG_PREFIX = '_N_T_';
const ANY_PATH = 'revalidated:any-path';
const ANY_TAG = 'revalidated:any-tag';
/** Differs from the version of every record. */
const OUTDATED = -1n;
/** A repeated write of a record causes at most a few more misses. */
const RETRY = { retryWrites: true };

const isPath = (tag: string): boolean => tag.startsWith(PATH_TAG_PREFIX);
/** The record that every revalidation of this kind of tag writes. */
const commonRecordOf = (tag: string): string => (isPath(tag) ? ANY_PATH : ANY_TAG);
/** A path always expires at once. */
const recordsOf = (tag: string): string[] =>
  isPath(tag) ? [`expired:${tag}`] : [`expired:${tag}`, `stale:${tag}`];

/** For a computation that starts after `records` were read. */
export function snapshotBefore(records: Records): Snapshot {
  const versions = new Map([...records].map(([name, { version }]) => [name, version]));
  return { startMs: systemClock.nowMs(), versions };
}

/** For a computation that started at `startMs`, before `records` were read. */
export function snapshotAfter(records: Records, startMs: number): Snapshot {
  const versionOf = ({ value, version }: VersionedRecord): bigint =>
    value.isPlaceholder || value.atMs < startMs ? version : OUTDATED;
  return { startMs, versions: new Map([...records].map(([name, r]) => [name, versionOf(r)])) };
}

/** For a result that contains data from before the last revalidation of `tags`. */
export function withStaleTags({ startMs, versions }: Snapshot, tags: readonly string[]): Snapshot {
  const outdated = tags.map((tag) => [`stale:${tag}`, OUTDATED] as const);
  return { startMs, versions: new Map([...versions, ...outdated]) };
}

/** `tags` may include some that the snapshot lacks, if `records` come from `readShared`. */
export function freshnessOf(
  { startMs, versions }: Snapshot,
  tags: readonly string[],
  records: Records,
): Freshness {
  const isUnchanged = (name: string): boolean => versions.get(name) === records.get(name)?.version;
  let freshness: Freshness = 'fresh';
  for (const tag of tags) {
    for (const name of recordsOf(tag)) {
      const { atMs, expiresAtMs } = (records.get(name) as VersionedRecord).value;
      if (versions.has(name)) {
        if (isUnchanged(name)) continue;
      } else if (isUnchanged(commonRecordOf(tag)) || atMs < startMs) continue;
      if (expiresAtMs <= systemClock.nowMs()) return 'expired';
      freshness = 'stale';
    }
  }
  return freshness;
}

export class Revalidations {
  readonly #keys: KeyNamespace;

  constructor(keys: KeyNamespace) {
    this.#keys = keys;
  }

  /** Reads the records of `tags`, and creates those that are missing. */
  read(tags: readonly string[]): Promise<Records> {
    return this.#read(tags.flatMap(recordsOf));
  }

  /** Like `read`, for an entry whose readers bring tags of their own, such as their paths. */
  readShared(tags: readonly string[]): Promise<Records> {
    return this.#read([ANY_PATH, ANY_TAG, ...tags.flatMap(recordsOf)]);
  }

  async #read(names: readonly string[]): Promise<Records> {
    const reads = [...new Set(names)].map(async (name) => {
      const key = this.#keys.key(name);
      const found = await this.#keys.client.getWithMeta<Revalidation>(key);
      return [name, found ?? (await this.#create(key))] as const;
    });
    return new Map(await Promise.all(reads));
  }

  async #create(key: string): Promise<VersionedRecord> {
    const value = { atMs: systemClock.nowMs(), expiresAtMs: 0, isPlaceholder: true };
    const options = { ...RETRY, ifAbsent: true, returnOld: true };
    const { old, version } = await this.#keys.client.setWithMeta<Revalidation>(key, value, options);
    return { value: old ?? value, version: version as bigint };
  }

  async revalidate(tags: readonly string[], durations: Durations | undefined): Promise<void> {
    const staleMs = durations === undefined ? 0 : (durations.expire ?? Infinity) * 1000;
    // A page that starts while the first write is on its way can still read old data, and would
    // pass for newer than the revalidation. The time of the second write is after its start.
    await this.#write(tags, staleMs);
    await this.#write(tags, staleMs);
  }

  async #write(tags: readonly string[], staleMs: number): Promise<void> {
    const atMs = systemClock.nowMs();
    const expiries = new Map<string, number>();
    for (const tag of tags) {
      if (staleMs > 0 && !isPath(tag)) expiries.set(`stale:${tag}`, atMs + staleMs);
      else expiries.set(`expired:${tag}`, 0);
      expiries.set(commonRecordOf(tag), 0);
    }
    const writes = [...expiries].map(([name, expiresAtMs]): [string, Revalidation] => [
      this.#keys.key(name),
      { atMs, expiresAtMs, isPlaceholder: false },
    ]);
    await this.#keys.client.setMany(writes, RETRY);
  }
}
