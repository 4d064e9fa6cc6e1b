/**
 * The store of a node or an embedded cache: one or more arenas behind a single interface. A thread
 * opens the same lane in every arena, and a feed consumer reads each lane's feed in every arena. In
 * the common single-arena case, the arena's lanes are used directly.
 */

import {
  type ClearVersions,
  DATABASES,
  higherVersion,
  mergeClears,
  type Quota,
  type QuotaUsage,
} from '../base/databases.js';
import { InputError, messageOf } from '../base/errors.js';
import { Futex } from '../base/futex.js';
import { systemRandom } from '../base/random.js';
import { formatSize, MIB } from '../base/sizes.js';
import { SLOTS, slotOf } from '../base/slot.js';
import { sumOf } from '../base/sum.js';
import { versionTimeMs } from '../base/versionTime.js';
import {
  Arena,
  type ArenaHandle,
  type ArenaOptions,
  type ExpiryHorizon,
  HASH_KEY_BYTES,
} from './arena.js';
import { arenaOfSlot } from './arenas/placement.js';
import { SplitLane } from './arenas/splitLane.js';
import { stringIn } from './core.js';
import { EventQueue, EventWriter } from './eventQueue.js';
import type { FeedConsumer, FeedReader } from './feedReader.js';
import { type ArenaGeometry, storeBytesOf } from './geometry.js';
import type { StoreLane } from './lane.js';
import { sizeArenas } from './sizing.js';
import { type ArenaStats, sumStats } from './stats.js';

export const CHECKPOINT_UNIT_MS = 1024;

const RUN_ID_BYTES = 8;

/** Memory, item and stub limits and quotas are totals over all arenas. */
export interface StoreOptions extends ArenaOptions {
  /** Number of arenas, 1 to 256. If 0 or omitted, the fewest that hold the memory. */
  readonly arenas?: number | undefined;
  readonly eventRingBytes?: number;
}

/** Can be posted to another thread, which then shares the store's memory. */
export interface StoreHandle {
  readonly runId: string;
  readonly arenas: readonly ArenaHandle[];
  readonly events?: SharedArrayBuffer | undefined;
}

export class Store {
  /** Random id of this store instance, 16 hex digits. Scan cursors are valid for one run id. */
  readonly runId: string;
  readonly arenas: readonly Arena[];
  /** Only with `hasEvents`. */
  readonly events: EventQueue | undefined;
  readonly #first: Arena;

  private constructor(runId: string, arenas: readonly Arena[], events: EventQueue | undefined) {
    const [first] = arenas;
    if (first === undefined) throw new Error('a store needs at least one arena');
    this.runId = runId;
    this.arenas = arenas;
    this.events = events;
    this.#first = first;
  }

  /** Creates an empty store. Throws `InputError`, naming the limit, if the size is out of range. */
  static create(options: StoreOptions): Store {
    const shares = sizeArenas(options);
    const hashKey = options.hashKey ?? (options.random ?? systemRandom).bytes(HASH_KEY_BYTES);
    const { tier } = options;
    const stubs = Math.ceil((tier?.stubs ?? 0) / shares.length);
    const bytes = tier?.bytes && tier.bytes / shares.length;
    const quotas = divideQuotas(options.quotas ?? [], shares.length);
    const maxMemoryBytes = (options.maxMemoryBytes ?? 0) / shares.length;
    const common = {
      ...options,
      hashKey,
      quotas,
      maxMemoryBytes,
      tier: tier && { ...tier, bytes, stubs },
    };
    const arenas = shares.map((share) =>
      forOneArena(shares.length, share.memoryBytes, () => Arena.create({ ...common, ...share })),
    );
    const { hasEvents, lanes, eventRingBytes } = options;
    const events = hasEvents ? new EventQueue(lanes, undefined, eventRingBytes) : undefined;
    // Never use the seeded generator here: two stores would get the same run id.
    return new Store(Buffer.from(systemRandom.bytes(RUN_ID_BYTES)).toString('hex'), arenas, events);
  }

  /** Attaches to a store created on another thread. */
  static attach(handle: StoreHandle): Store {
    const arenas = handle.arenas.map((arena) => Arena.attach(arena));
    const events = handle.events && new EventQueue(arenas[0]?.geometry.lanes ?? 0, handle.events);
    return new Store(handle.runId, arenas, events);
  }

  get handle(): StoreHandle {
    const arenas = this.arenas.map(({ handle }) => handle);
    return { runId: this.runId, arenas, events: this.events?.buffer };
  }

  /** The geometry of one arena; all arenas have the same. */
  get geometry(): ArenaGeometry {
    return this.#first.geometry;
  }

  /** Maximum number of threads using the store concurrently. */
  get lanes(): number {
    return this.geometry.lanes;
  }

  /** Opens lane `index` for this thread. The caller must ensure no other thread holds it. */
  openLane(index: number): StoreLane {
    const lane =
      this.arenas.length === 1 ? this.#first.openLane(index) : new SplitLane(this.arenas, index);
    const writer = this.events && new EventWriter(this.events, index);
    for (const { core } of lane.arenaLanes) core.events = writer;
    return lane;
  }

  /** See `Arena.setEventClasses`. */
  setEventClasses(classes: number): void {
    for (const arena of this.arenas) arena.setEventClasses(classes);
  }

  /** A string of the core's static data, such as the name of an event. */
  stringAt(at: number): string {
    const { buffer } = this.#first.handle.memory;
    return stringIn(Buffer.from(buffer, 0, this.constant('STATIC_END')), at);
  }

  /**
   * Opens the feeds of lane `index`, one reader per arena. Each consumer may have one reader per
   * lane and arena, on any thread. A write appears in the feed of its key's arena; a CLEAR appears
   * in all of them with the same version.
   */
  openFeeds(index: number, consumer: FeedConsumer = 'log'): FeedReader[] {
    return this.arenas.map((arena) => arena.openFeed(index, consumer));
  }

  get hasFeeds(): boolean {
    return this.arenas.every(({ geometry }) => geometry.feedBytes > 0);
  }

  /** The `openFeeds` of every lane, ordered by lane and then by arena. */
  openAllFeeds(consumer: FeedConsumer = 'log'): FeedReader[] {
    return Array.from({ length: this.lanes }, (_, lane) => this.openFeeds(lane, consumer)).flat();
  }

  /** See `Arena.restoreVersions`. */
  restoreVersions(...versions: Parameters<Arena['restoreVersions']>): void {
    for (const arena of this.arenas) arena.restoreVersions(...versions);
  }

  /** See `Arena.highestVersion`. */
  get highestVersion(): bigint {
    return this.arenas.map((arena) => arena.highestVersion).reduce(higherVersion);
  }

  /** See `Arena.observeVersion`. */
  observeVersion(version: bigint): void {
    for (const arena of this.arenas) arena.observeVersion(version);
  }

  get clearVersions(): ClearVersions {
    return this.arenas.map((arena) => arena.clearVersions).reduce(mergeClears);
  }

  /** The memory for items and their tables, in all arenas. */
  get storeBytes(): number {
    return this.#first.storeBytes * this.arenas.length;
  }

  /** The most whole MiB that the arenas have reserved addresses for. */
  get maxMemoryBytes(): number {
    return Math.floor((this.arenas.length * this.geometry.maxStoreBytes) / MIB) * MIB;
  }

  /** Throws `InputError` unless `resize` and `setQuotas` may be called with these. */
  checkSize(memoryBytes: number, quotas: readonly Quota[]): void {
    const { length } = this.arenas;
    const arenaBytes = this.#shareOf(memoryBytes);
    if (arenaBytes > this.geometry.maxStoreBytes)
      throw new InputError(`memory can grow to at most ${this.maxMemoryBytes / MIB}mb`);
    const minBytes = this.#first.smallestSizeFrom(arenaBytes);
    if (minBytes > arenaBytes) {
      throw new InputError(
        `memory was ${formatSize(length * this.geometry.storeBytes)} at the start, so it must be ` +
          `at least ${(length * minBytes) / MIB}mb until a restart`,
      );
    }
    const shares = divideQuotas(quotas, length);
    for (const arena of this.arenas)
      forOneArena(length, arenaBytes, () => arena.checkQuotas(arenaBytes, shares));
  }

  /** See `Arena.resize`. Call `setQuotas` next, because their slack depends on the size. */
  resize(memoryBytes: number): void {
    for (const arena of this.arenas) arena.resize(this.#shareOf(memoryBytes));
  }

  #shareOf(memoryBytes: number): number {
    return storeBytesOf(Math.floor(memoryBytes / this.arenas.length));
  }

  /** The quotas of all arenas together. */
  get quotas(): Quota[] {
    const { length } = this.arenas;
    return this.#first.quotas.all.map((quota) => ({ ...quota, bytes: quota.bytes * length }));
  }

  /** Of the quotas that can refuse writes. Each arena enforces its part, so the fullest counts. */
  get quotaUsage(): QuotaUsage[] {
    const refusing = this.quotas.filter(({ mode }) => mode !== 'evict');
    return refusing.map((quota) => {
      const kept = this.arenas.map(({ quotas }) => quotas.keptBytes(quota));
      return { ...quota, usedRatio: (Math.max(0, ...kept) * kept.length) / quota.bytes };
    });
  }

  /** Whether the database has a quota that refuses writes rather than lose keys. */
  canQuotaRefuse(database: number): boolean {
    return this.#first.quotas.canRefuse(database);
  }

  /** The mask of the databases whose quota has the mode `noeviction`. */
  get durableDatabases(): number {
    return this.#first.quotas.durableDatabases;
  }

  /** See `ArenaQuotas.isOvercommitted`. */
  get isOvercommitted(): boolean {
    return this.arenas.some(({ quotas }) => quotas.isOvercommitted);
  }

  /** See `Arena.setQuotas`. */
  setQuotas(quotas: readonly Quota[]): void {
    const shares = divideQuotas(quotas, this.arenas.length);
    for (const arena of this.arenas) arena.setQuotas(shares);
  }

  /** See `ArenaQuotas.enforce`. */
  enforceQuotas(on: boolean): void {
    for (const arena of this.arenas) arena.quotas.enforce(on);
  }

  /** See `Arena.setLocalClearVersion`. */
  setLocalClearVersion(version: bigint): void {
    for (const arena of this.arenas) arena.setLocalClearVersion(version);
  }

  /** See `Arena.publish`. */
  publish(on: boolean, consumer: FeedConsumer = 'log'): void {
    for (const arena of this.arenas) arena.publish(on, consumer);
  }

  isPublishing(consumer: FeedConsumer): boolean {
    return this.#first.isPublishing(consumer);
  }

  /**
   * Returns a time, in units of `CHECKPOINT_UNIT_MS`, since which all later writes count as changed
   * (`assembly/table/changeStamp.ts`). It never goes back. Only one thread may call this.
   */
  takeCheckpoint(nowMs: number): number {
    const time = Math.floor(nowMs / CHECKPOINT_UNIT_MS);
    return Math.min(...this.arenas.map((arena) => arena.takeCheckpoint(time)));
  }

  /** The highest eviction watermark of any slot. */
  get highestEvictedVersion(): bigint {
    const highestIn = (arena: Arena): bigint => {
      const at = arena.headerWord('H_WATERMARKS_AT')[0];
      return new BigUint64Array(arena.handle.memory.buffer, at, SLOTS).reduce(higherVersion);
    };
    return this.hasEvicted ? this.arenas.map(highestIn).reduce(higherVersion) : 0n;
  }

  /**
   * Whether the store has evicted anything for lack of room. Tombstones whose grace period has
   * ended raise the watermarks too. Those of expiries may go early without counting as evictions.
   */
  hasEvictedEarly(nowMs: number): boolean {
    const { policy, chain, forced } = this.stats().evicted;
    const graceMs = this.constant('TOMBSTONE_GRACE_MS');
    return (
      policy + chain + forced > 0 || versionTimeMs(this.highestEvictedVersion) > nowMs - graceMs
    );
  }

  /** The highest eviction watermark of any slot, followed by that of each database. */
  get watermarks(): bigint[] {
    const at = this.constant('H_DATABASE_WATERMARKS');
    const byArena = this.arenas.map(
      ({ handle }) => new BigUint64Array(handle.memory.buffer, at, DATABASES),
    );
    const ofDatabase = (_: unknown, n: number): bigint =>
      byArena.map((versions) => versions[n] ?? 0n).reduce(higherVersion);
    return [this.highestEvictedVersion, ...Array.from({ length: DATABASES }, ofDatabase)];
  }

  /** Makes absent keys count as evicted up to the `watermarks` of another store. */
  adoptWatermarks([highest = 0n, ...byDatabase]: readonly bigint[]): void {
    this.restoreVersions(0n, [], highest, byDatabase);
  }

  /** Changes with each scan that ends while the saved resident set may have evicted keys. */
  get loggedScans(): number {
    return sumOf(this.arenas, (arena) => Atomics.load(arena.headerWord('H_LOGGED_SCANS'), 0));
  }

  /** The prefixes (`scannedPrefix.ts`) of the pages of clients' scans since the last call. */
  takeScannedPrefixes(): number[] {
    const at = this.constant('H_SCANNED_PREFIXES');
    const count = this.constant('SCANNED_PREFIXES');
    return this.arenas.flatMap(({ handle }) => {
      const words = new Uint32Array(handle.memory.buffer, at, count);
      return Array.from(words, (_, n) => Atomics.exchange(words, n, 0)).filter((it) => it !== 0);
    });
  }

  /** The core notifies these after each page of a client's scan. */
  get scanSignals(): Futex[] {
    return this.arenas.map(
      (it) => new Futex(new Int32Array(it.handle.memory.buffer), it.constant('H_CLIENT_SCANS') / 4),
    );
  }

  /** Whether any slot has an eviction watermark. */
  get hasEvicted(): boolean {
    return this.arenas.some((arena) => arena.hasEvicted);
  }

  /** See `Arena.isInBatch`. */
  isInBatch(lane: number): boolean {
    return this.arenas.some((arena) => arena.isInBatch(lane));
  }

  /** See `Arena.isHoldingUp`. */
  isHoldingUp(lane: number): boolean {
    return this.arenas.some((arena) => arena.isHoldingUp(lane));
  }

  /** See `Lane.recoverItself`. No call may be running on lane `index`. */
  recoverLane(index: number, nowMs: number, keepsSegments: boolean): boolean {
    return this.arenas.every((arena) => arena.openLane(index).recoverItself(nowMs, keepsSegments));
  }

  /** See `Arena.rejectWrites`. */
  rejectWrites(status: number): void {
    for (const arena of this.arenas) arena.rejectWrites(status);
  }

  /**
   * Tells whether the data log will report the location of each value in the feeds. If so, a value
   * that is evicted before that still leaves a stub.
   */
  expectLocations(isExpected: boolean): void {
    for (const arena of this.arenas) arena.expectLocations(isExpected);
  }

  get isRejectingWrites(): boolean {
    return this.readOnlyStatus !== 0;
  }

  /** The argument of the last `rejectWrites`. */
  get readOnlyStatus(): number {
    return this.#first.readOnlyStatus;
  }

  /**
   * Sets the end of the node's lease as a master, in Unix ms; it is Infinity at first. From then
   * on, writes that depend on the old value get NO_MASTER, and so do all writes of keys in the
   * mask `databases`. Merges and clears are not affected.
   */
  setLease(untilMs: number, databases: number): void {
    for (const arena of this.arenas) arena.setLease(untilMs, databases);
  }

  /**
   * Until `endMs`, hides the items that were written up to `writtenMs` from clients
   * (`assembly/memory/withholding.ts`). Durable databases are exempt. The times are Unix ms.
   */
  withhold(writtenMs: number, databases: number, endMs: number): void {
    const cached = databases & ~this.durableDatabases;
    for (const arena of this.arenas) arena.withhold(writtenMs, cached, endMs);
  }

  get withheldUntilMs(): number {
    return this.#first.withheldUntilMs;
  }

  /** Until that Unix time, the eviction watermark also applies to a remote cluster's hot keys. */
  distrustRemoteCopies(untilMs: number): void {
    for (const arena of this.arenas) arena.distrustRemoteCopies(untilMs);
  }

  /** From now on, touches in durable databases lose to later writes, as those in a cache do. */
  expectRemoteWrites(): void {
    for (const arena of this.arenas) Atomics.store(arena.headerWord('H_HAS_REMOTES'), 0, 1);
  }

  /**
   * Items of the databases in the mask are not removed until this time has passed their expiry too
   * (`assembly/memory/expiryHorizon.ts`). The mask is empty at first.
   */
  get expiryHorizon(): ExpiryHorizon {
    return this.#first.expiryHorizon;
  }

  set expiryHorizon(horizon: ExpiryHorizon) {
    for (const arena of this.arenas) arena.expiryHorizon = horizon;
  }

  /** The time up to which the expired items of all databases may be removed, in Unix ms. */
  removableUntilMs(nowMs: number): number {
    const { timeMs, databases } = this.expiryHorizon;
    return databases === 0 ? nowMs : Math.min(nowMs, timeMs);
  }

  /** New writes to these databases get UNAVAILABLE. Replication and clears are not affected. */
  setReadOnlyDatabases(mask: number): void {
    for (const arena of this.arenas) arena.setReadOnlyDatabases(mask);
  }

  /** These databases copy a remote cluster's, and refuse all other writes with READ_ONLY. */
  setFollowingDatabases(mask: number): void {
    for (const arena of this.arenas) arena.setFollowingDatabases(mask);
  }

  /** The index of the arena that holds `key`. */
  arenaOf(key: Uint8Array): number {
    return arenaOfSlot(slotOf(key), this.arenas.length);
  }

  /** The value of a constant exported by the core, such as `OP_GET`. */
  constant(name: string): number {
    return this.#first.constant(name);
  }

  /** Cumulative counters and current gauges, summed over all lanes and arenas. */
  stats(): ArenaStats {
    return sumStats(this.arenaStats());
  }

  arenaStats(): ArenaStats[] {
    return this.arenas.map((arena) => arena.stats());
  }
}

function divideQuotas(quotas: readonly Quota[], arenas: number): Quota[] {
  return quotas.map((quota) => ({ ...quota, bytes: Math.floor(quota.bytes / arenas) }));
}

/** Makes clear in the errors of `task` that sizes are per arena. */
function forOneArena<T>(arenas: number, arenaBytes: number, task: () => T): T {
  try {
    return task();
  } catch (error) {
    if (arenas === 1 || !(error instanceof InputError)) throw error;
    const size = formatSize(arenaBytes);
    throw new InputError(`each of ${arenas} arenas has ${size}: ${messageOf(error)}`);
  }
}
