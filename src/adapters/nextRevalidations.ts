/**
 * The revalidations of Next.js's tags, which both of its cache handlers share
 * (docs/guides/adapters.md).
 *
 * A tag has two records: its last immediate revalidation, and its last one that lets entries be
 * served while they are renewed. An entry stores the versions of these records, and is fresh while
 * they are unchanged. A missing record is created with a new version, so an eviction can only cause
 * misses. Clocks are compared only for the tags that were unknown when a computation started.
 *
 * Orlop's own tags would not do: they record neither a time nor that an entry may still be served.
 * Storing only times, as Next.js does, would revive stale data after an eviction. Shared data is
 * checked against each reader's path, which its writer does not know. So a reader's tag that the
 * entry lacks needs a record from before the computation.
 */
import { ChurnMap } from '../base/churnMap.js';
import { systemClock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import { memoize } from '../base/memoize.js';
import { systemRandom } from '../base/random.js';
import { isFinal } from './backlog.js';
import type { KeyNamespace } from './keyNamespace.js';
import { type LastRevalidation, RevalidationLog } from './nextRevalidationLog.js';

/** The second argument of a revalidation. Without it, entries expire at once. */
export interface Durations {
  /** How long entries may still be served, in seconds. Default: without limit. */
  readonly expire?: number | undefined;
}

interface Revalidation extends LastRevalidation {
  /** Earlier entries are stale until this time, and then expired. */
  readonly expiresAtMs: number;
  /** Tells records of the same time apart. The key's version would not survive `orlop warm`. */
  readonly nonce: number;
}

/** The name of a record, and the `expiresAtMs` that it gets. */
type Expiry = readonly [name: string, expiresAtMs: number];

/** The current records of some tags, by name. */
export type Records = ReadonlyMap<string, Revalidation>;

/** Stored with an entry: the start of its computation, and the versions of the records then. */
export interface Snapshot {
  readonly startMs: number;
  readonly versions: ReadonlyMap<string, string>;
}

export type Freshness = 'fresh' | 'stale' | 'expired';

/** Next.js turns `revalidatePath` into tags that start with this. */
export const PATH_TAG_PREFIX = '_N_T_';
/** Differs from the version of every record. */
const OUTDATED = '';
/** Stands for a revalidation that has not reached the cache. It voids every entry. */
const UNDELIVERED: Revalidation = {
  atMs: Infinity,
  expiresAtMs: 0,
  isPlaceholder: false,
  nonce: 0,
};
/** A repeated write of a record causes at most a few more misses. */
const RETRY = { retryWrites: true };
const MAX_REMEMBERED = 10_000;
const DAY_MS = 86_400_000;
/** Every key but the log has a TTL, because a volatile quota evicts no others. */
const MAX_TTL_MS = 365 * DAY_MS;

/** The TTL of an entry with the `expire` of Next.js, which is in seconds. */
export const ttlMsOf = (expire?: number): number =>
  Math.min(MAX_TTL_MS, Math.ceil((expire || Infinity) * 1000));

export const isPath = (tag: string): boolean => tag.startsWith(PATH_TAG_PREFIX);
/** A path always expires at once. */
const recordsOf = memoize((tag: string): readonly string[] =>
  isPath(tag) ? [`expired:${tag}`] : [`expired:${tag}`, `stale:${tag}`],
);

/** The names of the records of `tags`. `flatMap` would take several times as long. */
function namesOf(tags: readonly string[]): string[] {
  const names: string[] = [];
  for (const tag of tags) for (const name of recordsOf(tag)) names.push(name);
  return names;
}

const versionOf = ({ atMs, nonce }: Revalidation): string => `${atMs}:${nonce}`;
const newNonce = (): number => systemRandom.below(2 ** 32);

function snapshotOf(
  records: Records,
  startMs: number,
  isKnown: (record: Revalidation) => boolean,
): Snapshot {
  const versions = new Map<string, string>();
  for (const [name, record] of records)
    versions.set(name, isKnown(record) ? versionOf(record) : OUTDATED);
  return { startMs, versions };
}

/** For a computation that starts after `records` were read. */
export function snapshotBefore(records: Records): Snapshot {
  return snapshotOf(records, systemClock.nowMs(), (record) => record !== UNDELIVERED);
}

/** For a computation that started at `startMs`, before `records` were read. */
export function snapshotAfter(records: Records, startMs: number): Snapshot {
  return snapshotOf(records, startMs, ({ isPlaceholder, atMs }) => isPlaceholder || atMs < startMs);
}

/** For a result that contains data from before the last revalidation of `tags`. */
export function withStaleTags({ startMs, versions }: Snapshot, tags: readonly string[]): Snapshot {
  const outdated = tags.map((tag) => [`stale:${tag}`, OUTDATED] as const);
  return { startMs, versions: new Map([...versions, ...outdated]) };
}

/** For an entry from before `record`. */
const freshnessAfter = ({ expiresAtMs }: Revalidation): Freshness =>
  expiresAtMs <= systemClock.nowMs() ? 'expired' : 'stale';

const worstOf = (all: readonly Freshness[]): Freshness =>
  all.includes('expired') ? 'expired' : all.includes('stale') ? 'stale' : 'fresh';

/** `tags` may include some that the snapshot lacks, such as the path of a reader of shared data. */
export function freshnessOf(
  { startMs, versions }: Snapshot,
  tags: readonly string[],
  records: Records,
): Freshness {
  const judge = (name: string): Freshness => {
    const record = records.get(name) as Revalidation;
    const version = versions.get(name);
    const isFresh = version === undefined ? record.atMs < startMs : version === versionOf(record);
    return isFresh ? 'fresh' : freshnessAfter(record);
  };
  return worstOf(namesOf(tags).map(judge));
}

/**
 * For a page of the build, which may be impossible to render again. In doubt it is stale: if the
 * log does not reach back to the build, or if a revalidation came shortly before `builtMs`, which
 * is the time of a file that may have been copied since.
 */
export function freshnessOfBuilt(builtMs: number, records: Records): Freshness {
  const judge = (record: Revalidation): Freshness => {
    if (record.isPlaceholder) return record.atMs < builtMs ? 'fresh' : 'stale';
    if (record.atMs >= builtMs) return freshnessAfter(record);
    return record.atMs < builtMs - DAY_MS ? 'fresh' : 'stale';
  };
  return worstOf([...records.values()].map(judge));
}

export class Revalidations {
  readonly #keys: KeyNamespace;
  readonly #log: RevalidationLog;
  /** The latest revalidations that this process has made or read, by name, the oldest first. */
  readonly #remembered = new Map<string, Revalidation>();
  /** The records that the cache has refused for good. Once it is full, it stands for all. */
  readonly #refused = new Set<string>();
  /** The reads of records that have not started yet, by name. */
  readonly #plannedReads = new ChurnMap<string, Promise<Revalidation | undefined>>();

  constructor(keys: KeyNamespace) {
    this.#keys = keys;
    this.#log = new RevalidationLog(keys);
  }

  /** Reads the records of `tags`, and creates those that are missing. */
  async read(tags: readonly string[]): Promise<Records> {
    const names = namesOf(tags);
    const found = await Promise.all(names.map((name) => this.#findTogether(name)));
    const records = new Map<string, Revalidation>();
    const missing: string[] = [];
    names.forEach((name, at) => {
      const record = found[at];
      if (record !== undefined) records.set(name, record);
      else if (!missing.includes(name)) missing.push(name);
    });
    if (missing.length > 0) await this.#createAll(missing, records);
    for (const [name, record] of records) this.#remember(name, record);
    return records;
  }

  /**
   * Concurrent requests mostly have the same tags, such as those of their layouts, so they share
   * a read. It starts a microtask later, and so after each of the calls that it serves.
   */
  #findTogether(name: string): Promise<Revalidation | undefined> {
    const planned = this.#plannedReads.get(name);
    if (planned !== undefined) return planned;
    const read = Promise.resolve().then(() => {
      this.#plannedReads.delete(name);
      return this.#find(name);
    });
    this.#plannedReads.set(name, read);
    return read;
  }

  async #createAll(names: readonly string[], records: Map<string, Revalidation>): Promise<void> {
    const creations = (await this.#log.read(names)).map(async (last, at) => {
      const name = names[at] as string;
      records.set(name, await this.#create(name, last));
    });
    await Promise.all(creations);
  }

  /** The revalidations of `tags` that are known without the cache. There may be others. */
  recall(tags: readonly string[]): Records {
    const names = namesOf(tags).filter((name) => this.#remembered.has(name));
    return new Map(names.map((name) => [name, this.#remembered.get(name) as Revalidation]));
  }

  #remember(name: string, record: Revalidation): void {
    if (record.isPlaceholder || record === UNDELIVERED) return;
    const remembered = this.#remembered;
    if (record.atMs < (remembered.get(name)?.atMs ?? 0)) return;
    remembered.set(name, record);
    if (remembered.size > MAX_REMEMBERED)
      remembered.delete(remembered.keys().next().value as string);
  }

  async #find(name: string): Promise<Revalidation | undefined> {
    const isRefused = this.#refused.has(name) || this.#refused.size === MAX_REMEMBERED;
    if (isRefused || this.#keys.backlog.has(name)) return UNDELIVERED;
    const found = await this.#keys.client.getWithMeta<Revalidation>(this.#keys.key(name));
    // The expiry of a record that is in use would void all of its entries at once.
    if (found !== undefined && (found.ttlMs ?? 0) < MAX_TTL_MS / 2) {
      this.#keys.touch(name, MAX_TTL_MS).catch(ignore);
    }
    return found?.value;
  }

  async #create(name: string, last: LastRevalidation): Promise<Revalidation> {
    const value = { ...last, expiresAtMs: 0, nonce: newNonce() };
    const options = { ...RETRY, ttl: MAX_TTL_MS, ifAbsent: true, returnOld: true };
    const { client } = this.#keys;
    const { old } = await client.setWithMeta<Revalidation>(this.#keys.key(name), value, options);
    return old ?? value;
  }

  /** If this fails, the tags are misses in this process until a later attempt has succeeded. */
  async revalidate(tags: readonly string[], durations?: Durations): Promise<void> {
    const staleMs = durations === undefined ? 0 : (durations.expire ?? Infinity) * 1000;
    const expiresAtMs = systemClock.nowMs() + staleMs;
    const expiries = tags.map(
      (tag): Expiry =>
        staleMs > 0 && !isPath(tag) ? [`stale:${tag}`, expiresAtMs] : [`expired:${tag}`, 0],
    );
    try {
      await this.#deliver(expiries);
    } catch (error) {
      // Each tag is repeated alone, whatever the error, because it may concern only another one.
      for (const expiry of expiries) this.#keys.backlog.add(expiry[0], () => this.#repeat(expiry));
      throw error;
    }
  }

  async #repeat(expiry: Expiry): Promise<void> {
    try {
      await this.#deliver([expiry]);
    } catch (error) {
      if (isFinal(error) && this.#refused.size < MAX_REMEMBERED) this.#refused.add(expiry[0]);
      throw error;
    }
  }

  async #deliver(expiries: readonly Expiry[]): Promise<void> {
    if (expiries.length === 0) return;
    // A page that starts while the first write is on its way can still read old data, and would
    // pass for newer than the revalidation. The time of the second write is after its start.
    await this.#write(expiries, systemClock.nowMs());
    const atMs = systemClock.nowMs();
    const names = expiries.map(([name]) => name);
    await Promise.all([this.#write(expiries, atMs), this.#log.add(names, atMs)]);
    if (this.#refused.size < MAX_REMEMBERED) for (const name of names) this.#refused.delete(name);
  }

  async #write(expiries: readonly Expiry[], atMs: number): Promise<void> {
    const writes = expiries.map(([name, expiresAtMs]): [string, Revalidation] => {
      const record = { atMs, expiresAtMs, isPlaceholder: false, nonce: newNonce() };
      this.#remember(name, record);
      return [this.#keys.key(name), record];
    });
    await this.#keys.client.setMany(writes, { ...RETRY, ttl: MAX_TTL_MS });
  }
}
