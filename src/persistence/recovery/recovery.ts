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
 * Old but frequently read keys should be restored too. Compaction identifies them, since it copies
 * only records that are in memory. Without a disk tier, the keys of compacted files are collected
 * first, up to a share of memory, and loaded regardless of age (`hotKeyFilter.ts`).
 *
 * The keys that a quota never lets be evicted are loaded first, regardless of age. Quotas are not
 * enforced meanwhile: a database may exceed its quota until the deletes in the log are replayed.
 *
 * An edited collection needs its last put, however old, and all edits since. Such keys are loaded
 * before the others, in three passes: one collects them, one loads their puts and removes, and one
 * applies their edits on a single thread. If they take too much memory, the next attempt instead
 * loads each just before the pass that selects one of its edits, so that its age is that of its
 * last edit. Any other edit only shadows the older versions of its key.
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

import type { Clock } from '../../base/clock.js';
import { maskOfModes } from '../../base/databases.js';
import type { Timers } from '../../base/timers.js';
import { firstVersionAt, versionTimeMs } from '../../base/versionTime.js';
import type { Store } from '../../store/store.js';
import { LogDamageError } from '../format/damage.js';
import { HotKeyFilter } from './hotKeyFilter.js';
import type { EditedStep, LoadMode, LoadResult, LoadTask } from './load.js';
import { LoadProgress } from './loadProgress.js';
import type { OpenedFile, OpenedLog } from './open.js';
import { PurgeIndex } from './purgeIndex.js';
import { sumFooters, type Totals } from './totals.js';

/** Share of the estimated free memory that the first attempt fills. */
const INITIAL_FILL = 0.95;
/** Segments reserved per lane: two being filled and one kept free. */
const SEGMENTS_PER_LANE = 3;
/** Share of the store that may stay dead: some policies evict rather than reclaim less. */
const DEAD_SHARE = 0.15;
/** A store with more than this share free is not considered full. */
const NOT_FULL_SHARE = 0.1;
/** Another pass runs only if this share of the initial budget remains. */
const MIN_PASS_SHARE = 0.03;
const MAX_PASSES = 8;
/** With this share of the budget left, the first attempt also loads data that may not fit. */
const OPTIMISTIC_SHARE = 0.2;
/** Maximum share of the budget for hot keys. */
const HOT_KEYS_SHARE = 0.3;
/** Safety factor on the size of hot keys, which may have been overwritten since compaction. */
const HOT_KEYS_FACTOR = 2;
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
const MAX_ATTEMPTS = 12;
const PROGRESS_MS = 1000;

export interface RecoveryProgress {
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
  readonly tookMs: number;
}

export interface RecoveryDeps {
  readonly opened: OpenedLog;
  /** Creates an empty store. Called once per attempt. */
  readonly makeStore: () => Store;
  /** Unused lanes, one per loader thread. */
  readonly lanes: readonly number[];
  /** Whether the disk tier is enabled. */
  readonly tier: boolean;
  /** Runs a task on a worker thread. */
  readonly load: (task: LoadTask) => Promise<LoadResult>;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly onProgress: (progress: RecoveryProgress) => void;
}

/**
 * The keys that are loaded regardless of age: all of the `noeviction` and `volatile` databases, or
 * if those do not fit, of the latter only the keys that have been written without an expiry.
 */
type Reserved = 'databases' | 'persistent';

/** Replays a log into a new store. Throws `LogDamageError`. */
export async function recover(deps: RecoveryDeps): Promise<RecoveryResult> {
  const startMs = deps.clock.monotonicMs();
  const totals = sumFooters(deps.opened.files.map(({ footer }) => footer));
  const purges = totals.purges > 0 ? PurgeIndex.create(totals.purges) : undefined;
  const reserved: Reserved[] = ['databases', 'persistent'];
  let [tries, fill, overflows] = [0, INITIAL_FILL, 0];
  let needsPurges = purges !== undefined;
  while (tries < MAX_ATTEMPTS) {
    const attempt = new Attempt(deps, totals, { fill, overflows }, purges);
    if (needsPurges) await attempt.indexPurges();
    needsPurges = false;
    if (!(await attempt.loadReserved(reserved[0]))) {
      reserved.shift();
      continue;
    }
    const isLoaded = await attempt.run(tries++ === 0);
    fill *= RETRY_FILL_FACTOR;
    if (attempt.hasOverflowed) overflows++;
    if (!isLoaded) continue;
    attempt.store.enforceQuotas(true);
    const { floor } = deps.opened.manifest;
    const maxVersion = totals.maxVersion > floor ? totals.maxVersion : floor;
    attempt.store.restoreVersions(
      maxVersion,
      totals.clearVersions,
      attempt.evictionWatermark(maxVersion),
    );
    return { ...attempt.result(), tookMs: deps.clock.monotonicMs() - startMs };
  }
  throw new Error('recovery failed: every attempt to load the log caused evictions');
}

/**
 * Free bytes in the store. Dead bytes beyond `deadShare` of its size count as free, because the
 * store reclaims them before it evicts.
 */
function spareBytes(store: Store, deadShare = 0): number {
  const { segments, memory } = store.stats();
  const reserved = SEGMENTS_PER_LANE * store.lanes * store.arenas.length;
  const deadBytes = memory.parts.garbage - deadShare * segments.total * segments.bytes;
  return Math.max(0, (segments.free - reserved) * segments.bytes + Math.max(0, deadBytes));
}

/** Record bytes that the store can take without evicting. */
const loadBudget = (store: Store, fill: number): number => fill * spareBytes(store, DEAD_SHARE);

/** Whether enough memory is free that it cannot be the reason for a missing key. */
function hasSpareMemory(store: Store): boolean {
  const { total, bytes } = store.stats().segments;
  return spareBytes(store) > NOT_FULL_SHARE * total * bytes;
}

/** The interval [sinceMs, beforeMs), in Unix milliseconds. */
type TimeRange = Pick<LoadTask, 'sinceMs' | 'beforeMs'>;
type PassFilter = TimeRange & Pick<LoadTask, 'mode' | 'tombstones' | 'databases' | 'skipsExpiring'>;

const EMPTY_RANGE: TimeRange = { sinceMs: 0, beforeMs: 0 };
const FULL_RANGE: TimeRange = { sinceMs: 0, beforeMs: Number.POSITIVE_INFINITY };

/** Keys to load regardless of age, and the estimated size of their records. */
interface HotKeySet {
  readonly hotKeys: HotKeyFilter | undefined;
  readonly bytes: number;
}

const NO_HOT_KEYS: HotKeySet = { hotKeys: undefined, bytes: 0 };

interface Limits {
  /** The share of the estimated free memory to use. */
  readonly fill: number;
  /** The number of earlier attempts in which the edited keys took too much memory. */
  readonly overflows: number;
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
  readonly #editedKeys: HotKeyFilter | undefined;
  #hasAllEditedKeys = false;
  /** Built by the first attempt and reused by later ones. */
  readonly #purges: PurgeIndex | undefined;
  /** Frozen, because an entry that expired during recovery would let an older version in. */
  readonly #nowMs: number;
  #sinceMs = 0;
  /** The state of every key written since this time is known. */
  #knownMs = 0;
  #bytes = 0;
  #records = 0;
  #applied = 0;
  #rejected = 0;

  constructor(deps: RecoveryDeps, totals: Totals, limits: Limits, purges: PurgeIndex | undefined) {
    this.#deps = deps;
    this.#totals = totals;
    this.#fill = limits.fill;
    this.#overflows = limits.overflows;
    const share = Math.min(1, 0.5 ** (limits.overflows - OVERFLOWS_BEFORE_SAMPLING));
    this.#editedKeys = totals.edits > 0 ? HotKeyFilter.create(totals.edits, share) : undefined;
    this.#purges = purges;
    this.store = deps.makeStore();
    this.store.enforceQuotas(false);
    this.#nowMs = deps.clock.nowMs();
  }

  indexPurges(): Promise<void> {
    return this.#load({ ...FULL_RANGE, mode: 'purges' });
  }

  /** Returns false if anything was evicted. */
  async loadReserved(reserved: Reserved | undefined): Promise<boolean> {
    const { quotas } = this.store;
    const volatile = maskOfModes(quotas, 'volatile');
    let databases = maskOfModes(quotas, 'noeviction') | volatile;
    const fits = this.#totals.bytes <= loadBudget(this.store, this.#fill);
    if (reserved === undefined || databases === 0 || fits) return true;
    let keys: HotKeyFilter | undefined;
    if (reserved === 'persistent' && volatile !== 0) {
      databases &= ~volatile;
      keys = HotKeyFilter.create(this.#totals.writes, 1);
      const filter = { mode: 'keys', databases: volatile, skipsExpiring: true } as const;
      await this.#load({ ...EMPTY_RANGE, ...filter }, keys);
    }
    const mode = this.#deps.tier ? 'located' : 'values';
    await this.#load({ ...EMPTY_RANGE, mode, databases }, keys);
    return !this.#hasEvicted();
  }

  /** Returns false if the store must be discarded. */
  async run(isFirst: boolean): Promise<boolean> {
    if (this.#overflows > 0) return this.#loadByAge(isFirst);
    const budgetBytes = loadBudget(this.store, 1);
    await this.#loadEdited({ ...FULL_RANGE, mode: this.#deps.tier ? 'located' : 'values' });
    this.#hasAllEditedKeys = true;
    const isLarge = loadBudget(this.store, 1) < budgetBytes * (1 - EDITED_SHARE);
    if (this.hasOverflowed || !(await this.#loadByAge(isFirst))) return false;
    this.hasOverflowed = isLarge && this.#sinceMs > 0;
    return !this.hasOverflowed;
  }

  /**
   * Returns false if anything was evicted. Hot keys may have been the cause, so only the first
   * attempt loads them.
   */
  async #loadByAge(isFirst: boolean): Promise<boolean> {
    const { bytes, ages } = this.#totals;
    const budgetBytes = loadBudget(this.store, this.#fill);
    const valueBudget =
      this.#deps.tier && bytes > budgetBytes ? budgetBytes * VALUES_SHARE : budgetBytes;
    const reservedBytes = budgetBytes - valueBudget;
    const hot = isFirst && bytes > budgetBytes ? await this.#findHotKeys(budgetBytes) : NO_HOT_KEYS;
    const tombstones = isFirst && bytes > budgetBytes ? this.#countTombstones(budgetBytes) : 0;
    const tombstoneBytes = this.#deps.tier ? 0 : tombstones * STUB_BYTES;
    let freeBytes = valueBudget - hot.bytes * HOT_KEYS_FACTOR - tombstoneBytes;
    let beforeMs = Number.POSITIVE_INFINITY;
    for (let pass = 0; pass < MAX_PASSES; pass++) {
      const everything = pass === 0 && bytes <= freeBytes;
      let sinceMs = everything ? 0 : ages.cutoffMs(freeBytes, beforeMs);
      if (sinceMs >= beforeMs) {
        // A single histogram bucket exceeds the budget, but most of it may be overwritten.
        if (freeBytes < valueBudget * OPTIMISTIC_SHARE) break;
        if (!isFirst || this.#deps.tier)
          return this.#loadByFiles(beforeMs, reservedBytes, tombstones);
        sinceMs = 0;
      }
      const mode = this.#deps.tier ? 'located' : 'values';
      const range = {
        sinceMs,
        beforeMs,
        mode,
        tombstones: pass === 0 && tombstoneBytes > 0,
      } as const;
      await this.#load(range, pass === 0 ? hot.hotKeys : undefined);
      if (this.#hasEvicted()) return false;
      this.#sinceMs = sinceMs;
      this.#knownMs = sinceMs;
      beforeMs = sinceMs;
      freeBytes = loadBudget(this.store, this.#fill) - reservedBytes;
      if (beforeMs === 0 || freeBytes < valueBudget * MIN_PASS_SHARE) break;
    }
    if (this.#deps.tier && beforeMs > 0) await this.#loadStubs(beforeMs, tombstones);
    return !this.#hasEvicted();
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
      await this.#loadNewest(files, freeBytes(), tier ? 'located' : 'values');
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
    let [first, left] = [files.length - 1, bytes - (files.at(-1)?.footer.bytes ?? 0)];
    for (; first > 0; first--) {
      left -= files[first - 1]?.footer.bytes ?? 0;
      if (left < 0) break;
    }
    const { hotKeys } = await this.#collectKeys(files.splice(first), bytes);
    if (hotKeys !== undefined) await this.#load({ ...EMPTY_RANGE, mode }, hotKeys);
  }

  /** Upper bound on the tombstones to load regardless of age, or 0 if there are too many. */
  #countTombstones(budgetBytes: number): number {
    const { removes } = this.#totals;
    return removes * STUB_BYTES <= budgetBytes * TOMBSTONES_SHARE ? removes : 0;
  }

  /**
   * The version up to which absent keys count as evicted. It is 0 if memory is not full: then peers
   * may restore any absent key.
   */
  evictionWatermark(maxVersion: bigint): bigint {
    if (this.#knownMs === 0 || hasSpareMemory(this.store)) return 0n;
    const known = firstVersionAt(this.#knownMs) - 1n;
    return known < maxVersion ? known : maxVersion;
  }

  /** Collects the keys that were in memory when compaction ran. */
  async #findHotKeys(budgetBytes: number): Promise<HotKeySet> {
    const { opened, tier } = this.#deps;
    const compacted = opened.files.filter((file) => file.compacted);
    return tier ? NO_HOT_KEYS : this.#collectKeys(compacted, budgetBytes * HOT_KEYS_SHARE);
  }

  /** Collects the keys of `files`, sampled so that their records fit in `budgetBytes`. */
  async #collectKeys(files: readonly OpenedFile[], budgetBytes: number): Promise<HotKeySet> {
    const { bytes, writes } = sumFooters(files.map(({ footer }) => footer));
    if (bytes === 0) return NO_HOT_KEYS;
    const share = Math.min(1, budgetBytes / bytes);
    const hotKeys = HotKeyFilter.create(writes, share);
    await this.#load({ ...FULL_RANGE, mode: 'keys' }, hotKeys, files);
    return { hotKeys, bytes: bytes * share };
  }

  /** Loads stubs for values written before `beforeMs`, as far back as memory allows. */
  async #loadStubs(beforeMs: number, tombstones: number): Promise<void> {
    const sinceMs = this.#totals.ages.cutoffMs(this.#stubBudget(tombstones), beforeMs);
    if (sinceMs >= beforeMs && tombstones === 0) return;
    await this.#load({ sinceMs, beforeMs, mode: 'stubs', tombstones: tombstones > 0 });
    this.#knownMs = sinceMs;
  }

  /** Record bytes that can be loaded as stubs, leaving space for `tombstones` tombstones. */
  #stubBudget(tombstones: number): number {
    const { bytes, writes } = this.#totals;
    return (
      ((loadBudget(this.store, this.#fill) / STUB_BYTES - tombstones) * bytes) / Math.max(1, writes)
    );
  }

  #hasEvicted(): boolean {
    const { evicted, tier } = this.store.stats();
    const { policy, chain, forced } = evicted;
    return policy + chain + forced + tier.dropped > 0;
  }

  /** Loads the records in `range` and all records of `hotKeys`, or collects their keys. */
  async #load(
    range: PassFilter,
    hotKeys?: HotKeyFilter,
    files = this.#deps.opened.files,
  ): Promise<void> {
    const { mode } = range;
    if (mode === 'values' || mode === 'located') await this.#loadEdited(range, hotKeys);
    if (this.hasOverflowed) return;
    await this.#runPass(range, files, mode === 'keys' ? undefined : 'skip', hotKeys);
  }

  /** Loads the keys that have an edit among the same records as `#load` selects. */
  async #loadEdited(range: PassFilter, hotKeys?: HotKeyFilter): Promise<void> {
    if (this.#hasAllEditedKeys) return;
    const { files } = this.#deps.opened;
    const withEdits = files.filter(({ footer }) => footer.edits > 0);
    withEdits.sort((a, b) => a.order - b.order);
    if ((await this.#runPass(range, withEdits, 'collect', hotKeys)) === 0) return;
    const all = { ...FULL_RANGE, mode: range.mode };
    await this.#runPass(all, files, 'whole');
    if (!this.#hasEvicted()) await this.#runPass(all, withEdits, 'edits');
    this.hasOverflowed = this.#hasEvicted();
  }

  /** Reads the files that `range` and `hotKeys` concern. Returns the number of collected keys. */
  async #runPass(
    range: PassFilter,
    candidates: readonly OpenedFile[],
    step: EditedStep | undefined,
    hotKeys?: HotKeyFilter,
  ): Promise<number> {
    const { opened, load, timers, onProgress } = this.#deps;
    const lanes = step === 'edits' ? this.#deps.lanes.slice(0, 1) : this.#deps.lanes;
    const wanted = hotKeys || range.databases ? { ...range, ...FULL_RANGE } : range;
    const files = candidates.filter((file) => mayContain(file, wanted));
    if (files.length === 0) return 0;
    const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
    const progress = LoadProgress.create(lanes.length);
    const ticker = timers.every(PROGRESS_MS, () => {
      const share = Math.min(1, progress.sum('bytes') / Math.max(1, bytes));
      onProgress({ share, records: progress.sum('records') });
    });
    const { folder } = opened;
    const { clearVersions } = this.#totals;
    const store = this.store.handle;
    const shared = {
      folder,
      files,
      store,
      progress: progress.buffer,
      clearVersions,
      nowMs: this.#nowMs,
    };
    const edited = step && this.#editedKeys && { keys: this.#editedKeys.buffer, step };
    const filter = { ...range, edited, hotKeys: hotKeys?.buffer, purges: this.#purges?.buffer };
    try {
      const tasks = lanes.map((lane, thread) => load({ ...shared, ...filter, lane, thread }));
      throwOnDamage(await Promise.all(tasks));
    } finally {
      ticker.cancel();
    }
    const main = this.store.openLane(0);
    for (const lane of lanes) main.recoverLane(lane, this.#nowMs);
    this.#bytes += progress.sum('bytes');
    this.#records += progress.sum('records');
    this.#applied += progress.sum('applied');
    this.#rejected += progress.sum('rejected');
    return progress.sum('collected');
  }

  result(): Omit<RecoveryResult, 'tookMs'> {
    const { opened } = this.#deps;
    return {
      store: this.store,
      files: opened.files.length,
      bytes: this.#bytes,
      records: this.#records,
      applied: this.#applied,
      rejected: this.#rejected,
      sinceMs: this.#sinceMs,
    };
  }
}

/** Whether the file's footer shows that it may hold records for this pass. */
function mayContain({ footer }: OpenedFile, range: PassFilter): boolean {
  const { sinceMs, beforeMs, mode, tombstones } = range;
  if (mode === 'purges') return footer.purges > 0;
  if (tombstones && footer.removes > 0) return true;
  if (footer.writes === 0) return false;
  return versionTimeMs(footer.maxVersion) >= sinceMs && versionTimeMs(footer.minVersion) < beforeMs;
}

function throwOnDamage(results: readonly LoadResult[]): void {
  for (const { damage } of results) if (damage !== undefined) throw new LogDamageError(damage);
}
