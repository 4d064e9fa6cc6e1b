/**
 * Crash recovery: replays the log into a new store.
 *
 * Records are merged by version, so files can be replayed in any order and in parallel. That yields
 * the newest version of each key only if nothing is evicted meanwhile: once the newest version is
 * evicted, an older one read later would resurrect an overwritten or deleted value. An index of all
 * key versions would prevent this, but costs 16 bytes per key of a log that may be far larger than
 * memory. Instead, recovery never evicts, and loads only as much as fits, newest first.
 *
 * The age histograms in the footers give a cutoff time after which all records fit. Overwritten
 * versions usually leave memory unused, so further passes load earlier time ranges. Most dead bytes
 * count as free, because the store reclaims them before it evicts. A key whose newest version is
 * older than the final cutoff is absent, never stale.
 *
 *   time    │··········│·····│───────────────────────│ now
 *                 pass 3    2    pass 1: fits in memory even if no key was written twice
 *
 * That order is only the fallback. First come the databases that are within their quota, and the
 * keys that a quota never lets be evicted. Quotas are not enforced meanwhile: a database may exceed
 * its quota until the deletes in the log are replayed. Then come the keys that the node held in
 * memory, highest rank first (`residentSet.ts`), and a share of the writes since it saved them.
 *
 * Durable databases precede all that. A queue's log can have more deleted keys than memory has room
 * for tombstones, so they may be loaded in slices by hash, dropping the tombstones after each.
 *
 * An edited collection needs its last put, however old, and all edits since. Such keys are loaded
 * before the others, in three passes: one collects them, one loads their puts and removes, and one
 * applies their edits on a single thread. If they take too much memory, the next attempt instead
 * loads each just before the pass that selects one of its edits, so that its age is that of its
 * last edit. Any other edit only shadows the older versions of its key. A collection that was
 * logged in parts counts as edited, and has one more pass before that of the edits.
 *
 * Renewals are collected before all that (`renewalIndex.ts`), and their keys need no other pass.
 *
 * Version times may not separate records: after the clock was ahead, all versions share one
 * millisecond until it catches up. Recovery then selects the keys of the newest files instead.
 *
 * With a disk tier, values fill only a share of memory. Older records are loaded as stubs while
 * space remains, or as tombstones if the value is too small for the tier.
 *
 * Deletes and expired values are loaded as tombstones, to shadow older versions. A replica that was
 * down learns of a delete from its tombstone, so the first attempt loads replicated tombstones
 * regardless of age, unless there are too many. If the store ends up full, everything before the
 * cutoff counts as evicted, so that no older version is accepted from a peer.
 *
 * Within a pass, files are read oldest first. The reverse would insert fewer dead versions, but the
 * data loaded first is evicted first once the node is serving.
 *
 * If an eviction happens anyway, because values need more memory than their size suggests, the
 * store is discarded and recovery restarts with a smaller budget.
 */

import {
  ALL_DATABASES,
  DATABASES,
  higherVersion,
  maskOf,
  maskOfModes,
  type Quota,
} from '../../base/databases.js';
import { InputError } from '../../base/errors.js';
import type { Runtime } from '../../base/runtime.js';
import { formatSize } from '../../base/sizes.js';
import { firstVersionAt, versionTimeMs } from '../../base/versionTime.js';
import type { ArenaStats } from '../../store/stats.js';
import type { Store } from '../../store/store.js';
import { type DamageLocation, LogDamageError } from '../format/damage.js';
import { KeyFilter } from './keyFilter.js';
import type { EditedStep, LoadMode, LoadTask, Scope } from './load.js';
import { LoadProgress } from './loadProgress.js';
import type { OpenedFile, OpenedLog } from './open.js';
import { PurgeAndTieIndex } from './purgeAndTieIndex.js';
import { RenewalIndex } from './renewalIndex.js';
import { evictableOf } from './residentFile.js';
import { ResidentSet, type Residents } from './residentSet.js';
import { ScanIndex } from './scanIndex.js';
import { findCutoffMs, findRemovesCutoffMs, sumFooters, type Totals } from './totals.js';

/** Share of the estimated free memory that the first attempt fills. */
const INITIAL_FILL = 0.95;
/** Segments reserved per lane: two being filled and one kept free. */
const SEGMENTS_PER_LANE = 3;
const PAGES_PER_SEGMENT = 16;
/** Share of the store that may stay dead: some policies evict rather than reclaim less. */
const DEAD_SHARE = 0.15;
/** Another pass runs only if this share of the initial budget remains. */
const MIN_PASS_SHARE = 0.03;
const MAX_PASSES = 8;
/** With this share of the budget left, the first attempt also loads data that may not fit. */
const OPTIMISTIC_SHARE = 0.2;
/** Resident keys are loaded until less than this share of the memory is left. */
const MIN_ROUND_SHARE = 0.01;
/** Maximum share of the budget for the writes that are newer than the resident set. */
const RECENT_SHARE = 1 / 3;
/** A node that was evicting counts as full again with less than this share left. */
const FULL_AGAIN_SHARE = 0.25;
/** A database that took this share of its quota has probably lost keys to eviction. */
const FULL_QUOTA_SHARE = 0.95;
/** Allows for the different ways in which quotas and recovery count bytes. */
const QUOTA_MARGIN = 1.25;
/** With a disk tier, the share of the budget for values if they do not all fit. */
const VALUES_SHARE = 0.4;
/** Upper bound on the memory for a stub or tombstone, unless the key is long. */
const STUB_BYTES = 112;
/** Tombstones are loaded regardless of age if they need at most this share of the budget. */
const TOMBSTONES_SHARE = 0.2;
/** The budget shrinks by this factor after an attempt that caused an eviction. */
const RETRY_FILL_FACTOR = 0.7;
/** Edited keys may take this share of the budget regardless of age, if other keys are left out. */
const EDITED_SHARE = 0.5;
/** After so many attempts in which edited keys did not fit, each further one halves them. */
const OVERFLOWS_BEFORE_SAMPLING = 3;
/** The slices of durable databases multiply by this, until one's records take 1/n of memory. */
const SLICE_FACTOR = 4;
const MAX_SLICES = 64;
/** Footers do not say how many puts were renewed, so their index grows by trial. */
const RENEWED_PUTS = { first: 2 ** 20, factor: 8 };
const MAX_ATTEMPTS = 12;
const PROGRESS_MS = 1000;

export interface RecoveryProgress {
  /** From 1. Their number is not known in advance, since it depends on what fits. */
  readonly pass: number;
  /** Share of the current pass's bytes that has been read, from 0 to 1. */
  readonly share: number;
  readonly records: number;
}

export interface RecoveryResult {
  readonly store: Store;
  readonly files: number;
  readonly bytes: number;
  /** Records read. `applied` counts those that were newer than the store's version. */
  readonly records: number;
  readonly applied: number;
  /** Records that exceed the store's limits. */
  readonly rejected: number;
  /** Cutoff time in Unix ms: older records were not loaded. 0 if everything was. */
  readonly sinceMs: number;
  /** The mask of the databases of which every key in the log was loaded. */
  readonly hasAllOf: number;
  readonly tookMs: number;
}

export interface RecoveryDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly opened: OpenedLog;
  /** The keys that the node held in memory, if it has saved them. */
  readonly residents?: Residents | undefined;
  /** Creates an empty store. Called once per attempt. */
  readonly makeStore: () => Store;
  /** Unused lanes, one per loader thread. */
  readonly lanes: readonly number[];
  /**
   * The logged expiry horizon, if the node had durable partitions. One of their keys then counts as
   * expired only if it had expired by this Unix time.
   */
  readonly horizonMs?: number | undefined;
  /** Whether the disk tier is enabled. */
  readonly tier: boolean;
  /** Runs a task on a worker thread. */
  readonly load: (task: LoadTask) => Promise<DamageLocation | undefined>;
  readonly onProgress: (progress: RecoveryProgress) => void;
}

/** A bit beside those of the databases: not even the keys that are never evicted come first. */
const NOTHING_RESERVED = 1 << DATABASES;

/** Replays a log into a new store. Throws `LogDamageError` or `InputError`. */
export async function recover(deps: RecoveryDeps): Promise<RecoveryResult> {
  const startMs = deps.clock.monotonicMs();
  const totals = sumFooters(deps.opened.files.map(({ footer }) => footer));
  let tries = 0;
  let fill = INITIAL_FILL;
  let overflows = 0;
  let excluded = 0;
  let slices = 1;
  let indexes: Indexes | undefined;
  while (tries < MAX_ATTEMPTS) {
    const attempt = new Attempt(deps, totals, { fill, overflows }, indexes);
    indexes ??= await attempt.buildIndexes();
    if (slices > 0 && !(await attempt.loadDurable(slices))) {
      slices = attempt.slicesAfter(slices);
      continue;
    }
    const tooLarge = await attempt.loadReserved(excluded);
    excluded |= tooLarge;
    if (tooLarge !== 0) continue;
    const isLoaded = await attempt.run(tries++ === 0);
    fill *= RETRY_FILL_FACTOR;
    if (attempt.hasOverflowed) overflows++;
    if (!isLoaded) continue;
    attempt.store.enforceQuotas(true);
    attempt.restoreVersions();
    const result = attempt.result();
    // The log has keys that were not loaded, so neither their deletes nor the writes that miss
    // them must be skipped. Peers may also have evicted keys that compaction has dropped here.
    const evicting = deps.residents?.databases.flatMap(({ evicted }, n) => (evicted > 0 ? n : []));
    for (const { quotas } of result.store.arenas) {
      quotas.limitAlwaysDurable(result.hasAllOf);
      quotas.markIncomplete((ALL_DATABASES & ~result.hasAllOf) | maskOf(evicting ?? []));
    }
    return { ...result, tookMs: deps.clock.monotonicMs() - startMs };
  }
  throw new Error('recovery failed: every attempt to load the log caused evictions');
}

/**
 * Free bytes in a store or an arena, besides the segments reserved for `lanes`. Dead bytes beyond
 * `deadShare` of its size count as free, because the store reclaims them before it evicts.
 */
function spareBytes({ segments, memory }: ArenaStats, lanes: number, deadShare: number): number {
  const deadBytes = memory.parts.garbage - deadShare * segments.total * segments.bytes;
  // Each page in use keeps at most one segment. The others are left by values that became trees.
  const idle = segments.pages - (PAGES_PER_SEGMENT * memory.parts.large) / segments.bytes;
  const free = segments.free + Math.max(0, idle) - SEGMENTS_PER_LANE * lanes;
  return Math.max(0, free * segments.bytes + Math.max(0, deadBytes));
}

/** Record bytes that the store can take without evicting. */
const loadBudget = (store: Store, fill: number, deadShare = DEAD_SHARE): number =>
  fill * spareBytes(store.stats(), store.lanes * store.arenas.length, deadShare);

/** The interval [sinceMs, beforeMs), in Unix milliseconds. */
type TimeRange = Pick<LoadTask, 'sinceMs' | 'beforeMs'>;
type PassFilter = TimeRange &
  Pick<LoadTask, 'mode' | 'tombstones' | 'databases' | 'skipsExpiring' | 'byRank'>;

const EMPTY_RANGE: TimeRange = { sinceMs: 0, beforeMs: 0 };
const FULL_RANGE: TimeRange = { sinceMs: 0, beforeMs: Number.POSITIVE_INFINITY };

interface Limits {
  /** The share of the estimated free memory to use. */
  readonly fill: number;
  /** The number of earlier attempts in which the edited keys took too much memory. */
  readonly overflows: number;
}

/** Built by the first attempt and reused by later ones. Each is absent if it would be empty. */
interface Indexes {
  purgesAndTies?: PurgeAndTieIndex;
  scans?: ScanIndex;
  renewals?: RenewalIndex;
}

/** One recovery attempt. */
class Attempt {
  readonly store: Store;
  /** Whether the edited keys took too much memory. */
  hasOverflowed = false;
  readonly #deps: RecoveryDeps;
  readonly #totals: Totals;
  readonly #fill: number;
  readonly #overflows: number;
  /** The keys that have been loaded together with their edits, if the log has any. */
  #editedKeys: KeyFilter | undefined;
  #hasAllEditedKeys = false;
  readonly #indexes: Indexes;
  /** Frozen, because an entry that expired during recovery would let an older version in. */
  readonly #nowMs: number;
  /** The budget of the empty store. */
  readonly #capacityBytes: number;
  /** Whether the whole log fits, even if no key was written twice. */
  readonly #fits: boolean;
  /** Undefined if there is no need to choose among the keys. */
  readonly #residents: ResidentSet | undefined;
  readonly #wasEvicting: boolean;
  /** The databases of which no key is loaded that the resident set lacks. */
  readonly #evicting: number;
  readonly #valueMode: LoadMode;
  /** The databases that have been loaded completely. */
  #wholeDatabases = 0;
  /** The durable ones among them, unless one of their records was rejected. */
  #intactDatabases = 0;
  #scope: Scope | undefined;
  #passes = 0;
  /** The longest value of a durable database, if the store may have refused it; otherwise 0. */
  #largestBytes = 0;
  #sinceMs = 0;
  /** The state of every key written since this time is known. */
  #knownMs = 0;
  readonly #counts = { bytes: 0, records: 0, applied: 0, rejected: 0 };

  constructor(deps: RecoveryDeps, totals: Totals, limits: Limits, indexes: Indexes = {}) {
    this.#deps = deps;
    this.#totals = totals;
    this.#fill = limits.fill;
    this.#overflows = limits.overflows;
    const share = Math.min(1, 0.5 ** (limits.overflows - OVERFLOWS_BEFORE_SAMPLING));
    this.#editedKeys = totals.edits > 0 ? KeyFilter.create(totals.edits, share) : undefined;
    this.#indexes = indexes;
    this.#valueMode = deps.tier ? 'located' : 'values';
    this.store = deps.makeStore();
    this.store.enforceQuotas(false);
    this.#nowMs = deps.clock.nowMs();
    // The clock may be wrong, and no peer can be asked yet.
    if (deps.horizonMs !== undefined) {
      const timeMs = Math.min(this.#nowMs, deps.horizonMs);
      this.store.expiryHorizon = { timeMs, databases: this.store.durableDatabases };
    }
    this.#capacityBytes = loadBudget(this.store, 1);
    this.#fits = totals.bytes <= limits.fill * this.#capacityBytes;
    const { residents } = deps;
    this.#residents = residents && !this.#fits ? new ResidentSet(residents) : undefined;
    this.#residents?.clearSelection();
    this.#wasEvicting = residents?.databases.some(({ evicted }) => evicted > 0) ?? false;
    const evicting = residents?.evicting ?? 0;
    this.#evicting = evictableOf(this.store, evicting) & ~this.store.durableDatabases;
    for (const arena of residents ? this.store.arenas : [])
      arena.headerWord('H_RECENCY_QUANTUM')[0] = residents?.recencyQuantum ?? 0;
  }

  /** The databases of which the keys with a scanned prefix are left out. */
  get #scanned(): number {
    const databases = this.#indexes.scans?.databases ?? 0;
    return evictableOf(this.store, databases) & ~this.store.durableDatabases;
  }

  /** The purges and ties come first, because they apply to renewals. */
  async buildIndexes(): Promise<Indexes> {
    const { purgesAndTies, renewals } = this.#totals;
    const indexes = this.#indexes;
    if (purgesAndTies > 0) indexes.purgesAndTies = PurgeAndTieIndex.create(purgesAndTies);
    if (purgesAndTies > 0) indexes.scans = new ScanIndex();
    await this.#load({ ...FULL_RANGE, mode: 'purgesAndTies' });
    for (let puts = RENEWED_PUTS.first; renewals > 0; puts *= RENEWED_PUTS.factor) {
      indexes.renewals = RenewalIndex.create(Math.min(puts, renewals));
      await this.#load({ ...FULL_RANGE, mode: 'renewals' });
      if (!indexes.renewals.hasOverflowed) break;
    }
    return indexes;
  }

  /** Later passes skip these databases. Returns false if the store must be discarded. */
  async loadDurable(slices: number): Promise<boolean> {
    const { durableDatabases: databases } = this.store;
    if (databases === 0) return true;
    const { files } = this.#deps.opened;
    const footers = files.map(({ footer }) => footer);
    const keptTombstones = (TOMBSTONES_SHARE * this.#capacityBytes) / STUB_BYTES / slices;
    const beforeMs = findRemovesCutoffMs(footers, keptTombstones);
    const sampledKeys = this.#editedKeys;
    this.#editedKeys &&= KeyFilter.create(this.#totals.edits, 1);
    for (let slice = 0; slice < slices; slice++) {
      this.#scope = { databases, slice, slices };
      await this.#load({ ...FULL_RANGE, mode: this.#valueMode });
      if (this.#hasEvicted()) return false;
      if (this.#counts.rejected > 0) await this.#refuseLostKeys();
      if (this.store.stats().tombstones > keptTombstones)
        await this.#load({ sinceMs: 0, beforeMs, mode: 'forget' });
    }
    this.#editedKeys = sampledKeys;
    this.#scope = { databases: ~databases, slice: 0, slices: 1 };
    this.#wholeDatabases = databases;
    if (this.#counts.rejected === 0) this.#intactDatabases = databases;
    return true;
  }

  /**
   * Throws `InputError` if a durable key is missing because of its size. A large value that has
   * since been overwritten or deleted does not matter.
   */
  async #refuseLostKeys(): Promise<void> {
    const { files } = this.#deps.opened;
    const lost = await this.#runPass({ ...FULL_RANGE, mode: 'lost' }, files, undefined);
    if (lost === 0 || this.#largestBytes === 0) return;
    const needed = formatSize(2 ** Math.ceil(Math.log2(this.#largestBytes)));
    const limit = formatSize(this.store.geometry.maxStoredBytes);
    throw new InputError(
      `a durable database has values above ${limit}, the most that this node has buffers for: ` +
        `set max-value to ${needed} or more, and give the node the memory for that`,
    );
  }

  /** The slices to try after a failure, or 0 if not even the live keys fit. */
  slicesAfter(slices: number): number {
    const isSmall = (SLICE_FACTOR * this.#totals.bytes) / slices < this.#capacityBytes;
    return isSmall || slices >= MAX_SLICES ? 0 : SLICE_FACTOR * slices;
  }

  /**
   * Loads the other databases with a quota, except the `excluded` ones and those that were
   * evicting. Of these it loads only the keys that are never evicted. Returns 0, or what to exclude
   * next time if the store must be discarded.
   */
  async loadReserved(excluded: number): Promise<number> {
    const { quotas } = this.store;
    if (quotas.length === 0 || this.#fits || excluded & NOTHING_RESERVED) return 0;
    const evictable = maskOfModes(quotas, 'evict', 'volatile');
    const maskWhere = (test: (quota: Quota) => boolean): number =>
      maskOf(quotas.filter(test).map(({ database }) => database)) & evictable;
    const held = this.#deps.residents?.databases ?? [];
    const within = maskWhere((it) => (held[it.database]?.bytes ?? 0) < FULL_QUOTA_SHARE * it.bytes);
    const databases = within & ~excluded;
    const volatile = maskOfModes(quotas, 'volatile') & ~databases;
    const keys = volatile === 0 ? undefined : KeyFilter.create(this.#totals.writes, 1);
    const filter = { mode: 'keys', databases: volatile, skipsExpiring: true } as const;
    if (keys !== undefined) await this.#load({ ...EMPTY_RANGE, ...filter }, keys);
    await this.#load({ ...EMPTY_RANGE, mode: this.#valueMode, databases }, keys);
    this.#wholeDatabases |= databases;
    const used = this.store.stats().databases;
    const above = maskWhere((it) => (used[it.database]?.bytes ?? 0) > QUOTA_MARGIN * it.bytes);
    if (!this.#hasEvicted()) return above & databases;
    return above & databases || databases || NOTHING_RESERVED;
  }

  /** Returns false if the store must be discarded. */
  async run(isFirst: boolean): Promise<boolean> {
    // Edited keys that had been evicted must not take the place of resident ones.
    if (this.#overflows > 0 || this.#wasEvicting) return this.#loadByAge(isFirst);
    const budgetBytes = loadBudget(this.store, 1);
    await this.#loadEdited({ ...FULL_RANGE, mode: this.#valueMode });
    this.#hasAllEditedKeys = true;
    const isLarge = loadBudget(this.store, 1) < budgetBytes * (1 - EDITED_SHARE);
    if (this.hasOverflowed || !(await this.#loadByAge(isFirst))) return false;
    this.hasOverflowed = isLarge && this.#sinceMs > 0;
    return !this.hasOverflowed;
  }

  /**
   * Returns false if anything was evicted. Old tombstones may have been the cause, so only the
   * first attempt loads them.
   */
  async #loadByAge(isFirst: boolean): Promise<boolean> {
    const { bytes, writes, ages } = this.#totals;
    const { tier, residents, opened } = this.#deps;
    const budgetBytes = loadBudget(this.store, this.#fill);
    const valueBudget = tier && bytes > budgetBytes ? budgetBytes * VALUES_SHARE : budgetBytes;
    const reservedBytes = budgetBytes - valueBudget;
    const stubBytes = Math.min(reservedBytes, writes * STUB_BYTES);
    const tombstones = isFirst && bytes > budgetBytes ? this.#countTombstones(budgetBytes) : 0;
    const tombstoneBytes = tier ? 0 : tombstones * STUB_BYTES;
    let freeBytes = valueBudget - tombstoneBytes;
    let beforeMs = Number.POSITIVE_INFINITY;
    let firstMs = bytes <= freeBytes ? 0 : findCutoffMs(ages, freeBytes, beforeMs);
    if (residents !== undefined && this.#residents !== undefined) {
      const newer = await this.#runPass({ ...FULL_RANGE, mode: 'newest' }, opened.files, undefined);
      freeBytes = Math.min(newer, RECENT_SHARE * freeBytes);
      const cutoffMs = freeBytes < newer ? findCutoffMs(ages, freeBytes, beforeMs) : 0;
      firstMs = Math.max(cutoffMs, versionTimeMs(residents.highestVersion));
      const quotas = this.store.quotas.map((it) => ({ ...it, bytes: QUOTA_MARGIN * it.bytes }));
      await this.#loadResidents(stubBytes + tombstoneBytes + freeBytes, 1, quotas);
    }
    for (let pass = 0; pass < MAX_PASSES; pass++) {
      let sinceMs = pass === 0 ? firstMs : findCutoffMs(ages, freeBytes, beforeMs);
      if (sinceMs >= beforeMs) {
        // A single histogram bucket exceeds the budget, but most of it may be overwritten.
        if (freeBytes < valueBudget * OPTIMISTIC_SHARE) break;
        if (!isFirst || tier) return this.#loadByFiles(beforeMs, reservedBytes, tombstones);
        sinceMs = 0;
      }
      const mode = this.#valueMode;
      await this.#load({ sinceMs, beforeMs, mode, tombstones: pass === 0 && tombstoneBytes > 0 });
      if (pass === 0) await this.#loadResidents(stubBytes);
      if (this.#hasEvicted()) return false;
      this.#sinceMs = sinceMs;
      this.#knownMs = sinceMs;
      beforeMs = sinceMs;
      freeBytes = loadBudget(this.store, this.#fill) - reservedBytes;
      if (beforeMs === 0 || this.#isFullAgain() || freeBytes < valueBudget * MIN_PASS_SHARE) break;
    }
    if (tier && beforeMs > 0) {
      await this.#loadStubs(beforeMs, tombstones, stubBytes);
      // Values that are too small for the tier have no stubs, and get the space that is left.
      await this.#loadResidents(0);
    }
    return !this.#hasEvicted();
  }

  /**
   * Loads more resident keys, and leaves `reservedBytes` free. Their sizes are estimates, so each
   * round fills only a share of what is left. After a failed attempt, more memory stays unused.
   */
  async #loadResidents(reservedBytes: number, rounds = MAX_PASSES, quotas: Quota[] = []) {
    const unusedBytes = reservedBytes + (INITIAL_FILL - this.#fill) * this.#capacityBytes;
    // Each loader also leaves a segment of each pool partly filled.
    const lanes = this.store.lanes + (2 * this.#deps.lanes.length) / SEGMENTS_PER_LANE;
    for (let round = 0; this.#residents && round < rounds && !this.#hasEvicted(); round++) {
      const spare = this.store.arenaStats().map((it) => spareBytes(it, lanes, DEAD_SHARE));
      const bytes = this.#fill * (Math.min(...spare) * spare.length - unusedBytes);
      if (bytes < MIN_ROUND_SHARE * this.#capacityBytes) return;
      if (!this.#residents.select(bytes, this.#wholeDatabases, quotas)) return;
      await this.#load({ ...EMPTY_RANGE, mode: this.#valueMode, byRank: true });
    }
  }

  /** Fills the store with the keys of the newest files. Returns false after an eviction. */
  async #loadByFiles(
    beforeMs: number,
    reservedBytes: number,
    tombstones: number,
  ): Promise<boolean> {
    const { opened, tier } = this.#deps;
    const older = { sinceMs: 0, beforeMs, mode: 'values' } as const;
    const all = opened.files.toSorted((a, b) => a.order - b.order);
    const files = all.filter((file) => mayContain(file, older));
    const freeBytes = (): number => loadBudget(this.store, this.#fill) - reservedBytes;
    const minBytes = freeBytes() * OPTIMISTIC_SHARE;
    for (let pass = 0; pass < MAX_PASSES && freeBytes() > minBytes; pass++) {
      await this.#loadNewest(files, freeBytes(), this.#valueMode);
      if (this.#hasEvicted()) return false;
    }
    if (tier && tombstones > 0)
      await this.#load({ ...EMPTY_RANGE, mode: 'stubs', tombstones: true });
    if (tier) await this.#loadNewest(all, this.#stubBudget(0), 'stubs');
    this.#sinceMs = Math.min(beforeMs, versionTimeMs(this.#totals.maxVersion) + 1);
    this.#knownMs = this.#sinceMs;
    return !this.#hasEvicted();
  }

  /** Pops about `bytes` of files off `files`, and loads their keys from the whole log. */
  async #loadNewest(files: OpenedFile[], bytes: number, mode: LoadMode): Promise<void> {
    let first = files.length - 1;
    let left = bytes - (files.at(-1)?.footer.bytes ?? 0);
    for (; first > 0; first--) {
      left -= files[first - 1]?.footer.bytes ?? 0;
      if (left < 0) break;
    }
    const newest = files.splice(first);
    const totals = sumFooters(newest.map(({ footer }) => footer));
    if (totals.bytes === 0) return;
    // A sample of the keys, if even one file is too large.
    const keys = KeyFilter.create(totals.writes, Math.min(1, bytes / totals.bytes));
    await this.#load({ ...FULL_RANGE, mode: 'keys' }, keys, newest);
    await this.#load({ ...EMPTY_RANGE, mode }, keys);
  }

  /** Upper bound on the tombstones to load regardless of age, or 0 if there are too many. */
  #countTombstones(budgetBytes: number): number {
    const { removes } = this.#totals;
    return removes * STUB_BYTES <= budgetBytes * TOMBSTONES_SHARE ? removes : 0;
  }

  /**
   * Also sets the version up to which absent keys count as evicted. That covers all records that
   * were not loaded, even if memory is left, because a peer may have a value that one has replaced.
   * A database that was loaded completely lacks only what compaction has dropped.
   */
  restoreVersions(): void {
    const { floor, evicted = 0n } = this.#deps.opened.manifest;
    const maxVersion = this.#totals.maxVersion > floor ? this.#totals.maxVersion : floor;
    const unloaded = this.#knownMs > 0 ? firstVersionAt(this.#knownMs) - 1n : 0n;
    const leftOut = this.#evicting === 0 ? 0n : (this.#deps.residents?.highestVersion ?? 0n);
    const unlisted = this.#scanned === 0 ? 0n : (this.#indexes.scans?.highestVersion ?? 0n);
    const known = [unloaded, evicted, leftOut, unlisted].reduce(higherVersion);
    const watermark = known < maxVersion ? known : maxVersion;
    const whole = this.#wholeDatabases & ~this.#evicting & ~this.#scanned;
    const byDatabase = Array.from({ length: DATABASES }, (_, database) =>
      (whole >> database) & 1 && floor < watermark ? floor : watermark,
    );
    this.store.restoreVersions(maxVersion, this.#totals.clearVersions, watermark, byDatabase);
  }

  /** Loads stubs for values written before `beforeMs`, as far back as memory allows. */
  async #loadStubs(beforeMs: number, tombstones: number, stubBytes: number): Promise<void> {
    const { ages } = this.#totals;
    const sinceMs = findCutoffMs(ages, this.#stubBudget(tombstones, stubBytes), beforeMs);
    if (sinceMs >= beforeMs && tombstones === 0) return;
    await this.#load({ sinceMs, beforeMs, mode: 'stubs', tombstones: tombstones > 0 });
    this.#knownMs = sinceMs;
  }

  /** Record bytes that can be loaded as stubs, leaving space for `tombstones` tombstones. */
  #stubBudget(tombstones: number, reservedBytes = 0): number {
    const { bytes, writes } = this.#totals;
    // Values may have exceeded their estimate, which must not cost the whole tier. If the stubs
    // then cause an eviction, the next attempt loads fewer values.
    const freeBytes = Math.max(reservedBytes, loadBudget(this.store, this.#fill));
    return ((freeBytes / STUB_BYTES - tombstones) * bytes) / Math.max(1, writes);
  }

  #isFullAgain(): boolean {
    return this.#wasEvicting && loadBudget(this.store, 1) < FULL_AGAIN_SHARE * this.#capacityBytes;
  }

  #hasEvicted(): boolean {
    const { evicted, tier } = this.store.stats();
    const { policy, chain, forced } = evicted;
    return policy + chain + forced + tier.dropped > 0;
  }

  /** Loads the records in `range` and all records of `keys`, or collects their keys. */
  async #load(range: PassFilter, keys?: KeyFilter, files = this.#deps.opened.files): Promise<void> {
    const { mode } = range;
    if (mode === 'values' || mode === 'located') await this.#loadEdited(range, keys);
    if (this.hasOverflowed) return;
    await this.#runPass(range, files, mode === 'keys' ? undefined : 'skip', keys);
  }

  /** Loads the keys that have an edit among the same records as `#load` selects. */
  async #loadEdited(range: PassFilter, keys?: KeyFilter): Promise<void> {
    if (this.#hasAllEditedKeys) return;
    const { files } = this.#deps.opened;
    const withEdits = files.filter(({ footer }) => footer.edits + footer.parts > 0);
    withEdits.sort((a, b) => a.order - b.order);
    if ((await this.#runPass(range, withEdits, 'collect', keys)) === 0) return;
    const all = { ...FULL_RANGE, mode: range.mode };
    await this.#runPass(all, files, 'whole');
    const withParts = withEdits.filter(({ footer }) => footer.parts > 0);
    if (!this.#hasEvicted()) await this.#runPass(all, withParts, 'parts');
    if (!this.#hasEvicted()) await this.#runPass(all, withEdits, 'edits');
    this.hasOverflowed = this.#hasEvicted();
  }

  /** Reads the files that `range` and `keys` concern. Returns the counter `collected`. */
  async #runPass(
    range: PassFilter,
    candidates: readonly OpenedFile[],
    step: EditedStep | undefined,
    keys?: KeyFilter,
  ): Promise<number> {
    const { opened, residents, load, timers, onProgress } = this.#deps;
    const lanes =
      step === 'edits' || step === 'parts' ? this.#deps.lanes.slice(0, 1) : this.#deps.lanes;
    const wanted = keys || range.databases || range.byRank ? { ...range, ...FULL_RANGE } : range;
    const files = candidates.filter((file) => mayContain(file, wanted));
    if (files.length === 0) return 0;
    const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
    const progress = LoadProgress.create(lanes.length);
    const pass = ++this.#passes;
    const ticker = timers.every(PROGRESS_MS, () => {
      const share = Math.min(1, progress.sum('bytes') / Math.max(1, bytes));
      onProgress({ pass, share, records: progress.sum('records') });
    });
    const { folder } = opened;
    const { clearVersions } = this.#totals;
    const store = this.store.handle;
    const isDurable = this.#scope?.databases === this.store.durableDatabases;
    const nowMs = isDurable ? this.store.removableUntilMs(this.#nowMs) : this.#nowMs;
    const shared = { folder, files, store, clearVersions, residents, progress: progress.buffer };
    const edited = step && this.#editedKeys && { keys: this.#editedKeys.buffer, step };
    const { purgesAndTies, renewals } = this.#indexes;
    const indexes = { purgesAndTies: purgesAndTies?.buffer, renewals: renewals?.buffer };
    const scans = this.#indexes.scans?.buffer;
    const leftOut = { evicting: this.#evicting, scans, scanned: this.#scanned };
    const filter = { ...range, ...indexes, ...leftOut, edited, keys: keys?.buffer };
    try {
      const tasks = lanes.map((lane, thread) =>
        load({ ...shared, ...filter, scope: this.#scope, nowMs, lane, thread }),
      );
      for (const damage of await Promise.all(tasks)) if (damage) throw new LogDamageError(damage);
    } finally {
      ticker.cancel();
    }
    const main = this.store.openLane(0);
    for (const lane of lanes) main.recoverLane(lane, this.#nowMs);
    for (const name of ['bytes', 'records', 'applied', 'rejected'] as const)
      this.#counts[name] += progress.sum(name);
    this.#largestBytes = Math.max(this.#largestBytes, progress.max('largest'));
    return progress.sum('collected');
  }

  result(): Omit<RecoveryResult, 'tookMs'> {
    const files = this.#deps.opened.files.length;
    const sinceMs = this.#sinceMs;
    const hasAll = sinceMs === 0 && this.#counts.rejected === 0;
    const complete = ALL_DATABASES & ~this.#evicting & ~this.#scanned;
    const hasAllOf = hasAll ? complete : this.#intactDatabases;
    return { store: this.store, files, ...this.#counts, sinceMs, hasAllOf };
  }
}

/** Whether the file's footer shows that it may hold records for this pass. */
function mayContain({ footer }: OpenedFile, range: PassFilter): boolean {
  const { sinceMs, beforeMs, mode, tombstones } = range;
  if (mode === 'purgesAndTies') return footer.purges + footer.ties > 0;
  if (mode === 'renewals') return footer.renewals > 0;
  if (tombstones && footer.removes > 0) return true;
  if (footer.writes === 0) return false;
  if (mode === 'forget') return true;
  return versionTimeMs(footer.maxVersion) >= sinceMs && versionTimeMs(footer.minVersion) < beforeMs;
}
