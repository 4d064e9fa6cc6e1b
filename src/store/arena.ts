/**
 * An arena is one shared WebAssembly memory holding items and their hash table, plus the compiled
 * core that operates on it. Each thread accesses it through its own lane.
 */
import {
  ALL_DATABASES,
  type ClearVersions,
  DATABASES,
  NO_CLEARS,
  type Quota,
} from '../base/databases.js';
import { InputError } from '../base/errors.js';
import { type Random, systemRandom } from '../base/random.js';
import { formatSize, MIB } from '../base/sizes.js';
import { SLOTS } from '../base/slot.js';
import { ITEM_BYTES, type Policy } from '../config/config.js';
import { ArenaQuotas } from './arenaQuotas.js';
import { type Core, instantiateCore } from './core.js';
import { type FeedConsumer, FeedReader } from './feedReader.js';
import {
  type ArenaGeometry,
  computeGeometry,
  DIGEST_LEAVES,
  DIGEST_WORDS,
  EXPIRY_RANGES,
  type GeometryOptions,
  workspacesAt,
} from './geometry.js';
import { adviseHugePages, HUGE_PAGES_MIN_BYTES, prefault } from './hugePages.js';
import { Lane } from './lane.js';
import { NoticeBuffer } from './readNotices.js';
import { type ArenaStats, readStats } from './stats.js';
import {
  type CoreBuild,
  createMemory,
  loadCore,
  PAGE_BYTES,
  type WasmMemory,
  type WasmModule,
} from './wasm.js';

/** Policy identifiers used by the core. */
const POLICY_CODES: Readonly<Record<Policy, number>> = {
  fifo: 0,
  s3fifo: 1,
  lru: 2,
  lfu: 3,
  tinylfu: 4,
};

const MAX_ITEMS_MAX = 2 ** 31 - 1;

/** Length of the secret key of the hash function. */
export const HASH_KEY_BYTES = 16;

/** Disk tier: evicted values stay readable in the data log. */
export interface TierOptions {
  /** Minimum size of a value that is kept in the tier. */
  readonly minValueBytes: number;
  /** Total size limit on disk; unlimited by default. */
  readonly bytes?: number | undefined;
  /** Number of stubs (items whose value is on disk only) to size the base table for. */
  readonly stubs: number;
}

/** Smaller trees than the default, for tests. A cluster's nodes need the same `packedBytes`. */
export interface TreeShape {
  /** A longer collection becomes a tree: 4 to 4096. */
  readonly packedBytes: number;
  /** A larger leaf is split: at most 1024. */
  readonly leafBytes: number;
  /** A branch with more children is split: 4 to 32. */
  readonly children: number;
}

export interface ArenaOptions extends GeometryOptions {
  readonly policy?: Policy | undefined;
  /** `s3fifo`: reads needed for promotion from the small pool to the main pool. Default 1. */
  readonly promotion?: number | undefined;
  /** Maximum number of items, 1 to 2^31-1. By default only memory limits it. */
  readonly maxItems?: number | undefined;
  /** The expected size of an item, for which the table and the ghost are sized. Default 208. */
  readonly itemBytes?: number | undefined;
  /** At most one for each database. None by default. */
  readonly quotas?: readonly Quota[] | undefined;
  /** Disabled by default. */
  readonly tier?: TierOptions | undefined;
  readonly treeShape?: TreeShape | undefined;
  readonly build?: CoreBuild | undefined;
  /** 16-byte key of the hash function. Random by default, to prevent hash flooding. */
  readonly hashKey?: Uint8Array | undefined;
  readonly random?: Random | undefined;
}

/** Can be posted to another thread, which then shares the arena's memory. */
export interface ArenaHandle {
  readonly memory: WasmMemory;
  readonly module: WasmModule;
  readonly geometry: ArenaGeometry;
}

const FEED_BITS = { log: 'FEED_LOG', peers: 'FEED_PEERS', watch: 'FEED_WATCH' };

export interface ExpiryHorizon {
  /** Whole Unix milliseconds. */
  readonly timeMs: number;
  /** The mask of the databases to which it applies. */
  readonly databases: number;
}

export class Arena {
  readonly handle: ArenaHandle;
  readonly quotas: ArenaQuotas;
  /** A core instance without a lane, used to read counters and constants. */
  readonly #core: Core;
  /** Kept, because the coordinator reads it for each frame. */
  #readOnlyStatus: Uint32Array | undefined;
  readonly #counters: BigUint64Array;

  private constructor(handle: ArenaHandle, core: Core) {
    this.handle = handle;
    this.#core = core;
    core.functions.observe();
    this.#counters = new BigUint64Array(handle.memory.buffer);
    this.quotas = new ArenaQuotas(core, handle.memory, handle.geometry);
  }

  /** Creates an empty arena. Throws `InputError`, naming the limit, if the size is out of range. */
  static create(options: ArenaOptions): Arena {
    const geometry = computeGeometry(options);
    const handle: ArenaHandle = {
      memory: createMemory(geometry.pages),
      module: loadCore(options.build ?? 'release'),
      geometry,
    };
    const core = instantiateCore(handle.module, handle.memory);
    format(core, geometry, options);
    const arena = new Arena(handle, core);
    arena.#adviseHugePages();
    arena.headerWord('H_WORKSPACES_AT')[0] = workspacesAt(geometry);
    arena.headerWord('H_LARGE_STAGING_BYTES')[0] = geometry.largeStagingBytes;
    arena.headerWord('H_STORED_BYTES_MAX')[0] = geometry.maxStoredBytes;
    arena.headerWord('H_FEED_WINDOW_BYTES')[0] = geometry.feedWindowBytes;
    if (geometry.feedBytes > 0) placeEvictionWatermarks(arena);
    if (geometry.feedBytes > 0 && options.countsSlots)
      arena.headerWord('H_SLOT_KEYS_AT')[0] = core.functions.noticeBufferAt(geometry.lanes);
    if (options.hasEvents)
      arena.headerWord('H_DUE_FIELDS_AT')[0] = workspacesAt(geometry) - 2 * 8 * EXPIRY_RANGES;
    if (options.treeShape) writeTreeShape(arena, options.treeShape);
    arena.quotas.check(options.quotas ?? []);
    // Each `setQuotas` removes the databases that it does not make durable.
    arena.headerWord('H_ALWAYS_DURABLE')[0] = ALL_DATABASES;
    arena.setQuotas(options.quotas ?? []);
    return arena;
  }

  /** Attaches to an arena created on another thread. */
  static attach(handle: ArenaHandle): Arena {
    return new Arena(handle, instantiateCore(handle.module, handle.memory));
  }

  get geometry(): ArenaGeometry {
    return this.handle.geometry;
  }

  /** The size that the arena has, or is approaching. */
  get storeBytes(): number {
    return this.#word('H_STORE_BYTES');
  }

  /** `storeBytes` if the arena can shrink to it, or else the smallest whole MiB to which it can. */
  smallestSizeFrom(storeBytes: number): number {
    const { segmentsAtSize } = this.#core.functions;
    let bytes = storeBytes;
    while (segmentsAtSize(bytes) === 0) bytes = (Math.floor(bytes / MIB) + 1) * MIB;
    return bytes;
  }

  /** Throws `InputError` unless `quotas` fit at `storeBytes`, a size that the arena can have. */
  checkQuotas(storeBytes: number, quotas: readonly Quota[]): void {
    const segments = this.#core.functions.segmentsAtSize(storeBytes);
    this.quotas.check(quotas, { storeBytes, segments });
  }

  /** Takes a size that has passed `Store.checkSize`. A `Sweeper` on this thread does the rest. */
  resize(storeBytes: number): void {
    const isGrowing = storeBytes > this.storeBytes;
    this.#core.functions.resize(storeBytes);
    if (isGrowing) this.#adviseHugePages();
  }

  #adviseHugePages(): void {
    const { memory, geometry } = this.handle;
    if (this.storeBytes < HUGE_PAGES_MIN_BYTES) return;
    if (geometry.frontPages === geometry.pages && this.storeBytes === geometry.storeBytes) {
      adviseHugePages(memory, 0, this.storeBytes);
      return;
    }
    const tableBytes = this.#word('H_WANTED_BUCKETS') * this.constant('BUCKET_BYTES');
    const ghostAt = this.#word('H_GHOST_AT');
    adviseHugePages(memory, ghostAt, this.#word('H_TABLE_AT') + tableBytes - ghostAt);
    adviseHugePages(memory, this.#word('H_STORE_AT'), this.#core.functions.contiguousBytes() >>> 0);
  }

  #word(name: string): number {
    return this.headerWord(name)[0] ?? 0;
  }

  /** Replaces the quotas with others that have passed `quotas.check`. */
  setQuotas(quotas: readonly Quota[]): void {
    // A database's own eviction watermark rises only while it has a quota.
    const before = this.quotas.all.map(({ database }) => database);
    const added = quotas.filter(({ database }) => !before.includes(database));
    const raiseWatermarks = (): void => {
      for (const { database } of added)
        this.#raise(this.constant('H_DATABASE_WATERMARKS') / 8 + database, this.highestVersion);
    };
    raiseWatermarks();
    this.quotas.replace(quotas);
    // An item may have been written and evicted meanwhile.
    raiseWatermarks();
  }

  /** Takes a mask of the core's `EVENTS_…` bits. The arena must have `hasEvents`. */
  setEventClasses(classes: number): void {
    Atomics.store(this.headerWord('H_EVENT_CLASSES'), 0, classes);
    // Earlier writes may not have lowered the due times, so all ranges become due.
    const end = workspacesAt(this.geometry) / 8;
    this.#counters.fill(0n, end - EXPIRY_RANGES, end);
  }

  /** A view of the u32 in the arena's header at the exported offset `name`. */
  headerWord(name: string): Uint32Array {
    return new Uint32Array(this.handle.memory.buffer, this.constant(name), 1);
  }

  /** Opens lane `index` for this thread. The caller must ensure no other thread holds it. */
  openLane(index: number): Lane {
    this.#checkLane(index);
    const { module, memory } = this.handle;
    return new Lane(() => instantiateCore(module, memory), memory, index);
  }

  /** The value of a constant exported by the core, such as `OP_GET`. */
  constant(name: string): number {
    return this.#core.constant(name);
  }

  /** Cumulative counters over all lanes, and current gauges. */
  stats(): ArenaStats {
    return readStats(this.#core, this.#counters, this.geometry.lanes);
  }

  /** Opens the feed of lane `index`. Each consumer may have one reader per lane, on any thread. */
  openFeed(index: number, consumer: FeedConsumer = 'log'): FeedReader {
    this.#checkFeeds();
    this.#checkLane(index);
    return new FeedReader(this.#core, this.handle.memory, index, consumer);
  }

  /** Opens each lane's buffer of read notices, which fill while `peers` is published. */
  openNoticeBuffers(): NoticeBuffer[] {
    this.#checkFeeds();
    const open = (lane: number): NoticeBuffer =>
      new NoticeBuffer(this.handle.memory.buffer, this.#core.functions.noticeBufferAt(lane) >>> 0);
    return Array.from({ length: this.geometry.lanes }, (_, lane) => open(lane));
  }

  #checkLane(index: number): void {
    const { lanes } = this.geometry;
    if (Number.isInteger(index) && index >= 0 && index < lanes) return;
    throw new InputError(`lane ${index} is out of range; the arena has ${lanes}`);
  }

  #checkFeeds(): void {
    if (this.geometry.feedBytes === 0) throw new InputError('the arena was created without feeds');
  }

  /**
   * Restores version state after loading persisted data; call it before the store serves requests.
   * Later writes get versions above `highest` regardless of the clock, the clears of `cleared`
   * apply, and absent keys count as evicted up to `evicted`, or up to their database's entry in
   * `own` if it has a quota.
   */
  restoreVersions(highest: bigint, cleared: ClearVersions, evicted = 0n, own: bigint[] = []): void {
    const floorsAt = (this.headerWord('H_FLOORS_AT')[0] ?? 0) / 8;
    const floors = this.constant('FLOORS');
    for (let floor = floorsAt; floor < floorsAt + floors; floor++) this.#raise(floor, highest);
    for (const [target, version] of cleared.entries()) {
      this.#raise(this.constant('H_CLEAR_VERSIONS') / 8 + target, version);
      this.#raise(this.constant('H_CLEAR_VERSION') / 8, version);
    }
    this.observeVersion(highest);
    const watermarksAt = (this.headerWord('H_WATERMARKS_AT')[0] ?? 0) / 8;
    const slots = watermarksAt === 0 ? 0 : this.constant('WATERMARK_SLOTS');
    for (let slot = 0; slot < slots; slot++) this.#raise(watermarksAt + slot, evicted);
    const first = this.constant('H_DATABASE_WATERMARKS') / 8;
    for (let n = 0; n < DATABASES; n++) this.#raise(first + n, own[n] ?? evicted);
  }

  /** The highest version written, merged, cleared, restored or observed. */
  get highestVersion(): bigint {
    return BigInt.asUintN(64, this.#core.functions.highestVersion());
  }

  /** For a test node: see `assembly/eviction/versionRestart.ts`. */
  restartVersions(): boolean {
    return this.#core.functions.restartVersions() !== 0;
  }

  /** See `Store.takeCheckpoint`. */
  takeCheckpoint(time: number): number {
    return this.#core.functions.takeCheckpoint(time) >>> 0;
  }

  /** The table to which a walk adds its digests. */
  get digests(): Int32Array {
    this.#checkFeeds();
    const at = this.#core.functions.digestsAt() >>> 0;
    return new Int32Array(this.handle.memory.buffer, at, DIGEST_WORDS * DIGEST_LEAVES);
  }

  /** The first few hundred keys touch all huge pages of the table, and a fault can take 5 ms. */
  prefaultTable(): void {
    const [at = 0] = this.headerWord('H_TABLE_AT');
    const [buckets = 0] = this.headerWord('H_TABLE_BUCKETS');
    prefault(this.handle.memory, at, buckets * this.constant('BUCKET_BYTES'));
  }

  /** See `Store.hasEvicted`. */
  get hasEvicted(): boolean {
    this.#checkFeeds();
    const at = this.headerWord('H_WATERMARKS_AT')[0];
    const bytes = new Uint8Array(this.handle.memory.buffer, at, 8 * SLOTS);
    // A transfer asks for each page. All bytes are equal if each equals the next.
    return bytes[0] !== 0 || Buffer.compare(bytes.subarray(1), bytes.subarray(0, -1)) !== 0;
  }

  /** Makes later clears cover `version`, which exists elsewhere. */
  observeVersion(version: bigint): void {
    this.#raise(this.constant('H_OBSERVED_VERSION') / 8, version);
  }

  get clearVersions(): ClearVersions {
    const first = this.constant('H_CLEAR_VERSIONS') / 8;
    return NO_CLEARS.map((_, target) => Atomics.load(this.#counters, first + target));
  }

  /**
   * Lets versions below the clears up to `version` be merged again. No item that they removed may
   * be left in the table. New writes still exceed them.
   */
  forgetClears(version: bigint): void {
    const first = this.constant('H_CLEAR_VERSIONS') / 8;
    for (const [target, own] of this.clearVersions.entries())
      if (own <= version) Atomics.compareExchange(this.#counters, first + target, own, 0n);
  }

  /** Keeps clears up to `version` out of the responses to quorum reads. */
  setLocalClearVersion(version: bigint): void {
    Atomics.store(this.#counters, this.constant('H_LOCAL_CLEAR_VERSION') / 8, version);
  }

  #raise(word: number, version: bigint): void {
    const counters = this.#counters;
    for (let old = Atomics.load(counters, word); old < version; old = Atomics.load(counters, word))
      Atomics.compareExchange(counters, word, old, version);
  }

  /**
   * Turns feed publishing on or off for one consumer, on all lanes. When enabling `peers` while
   * lanes are active, call `skip` on its readers to discard earlier records.
   */
  publish(on: boolean, consumer: FeedConsumer = 'log'): void {
    if (on) this.#checkFeeds();
    const { keysOnlyFeeds } = this.geometry;
    if (on && keysOnlyFeeds && consumer !== 'watch')
      throw new InputError('the arena was created with feeds that omit values');
    const bits =
      this.constant(FEED_BITS[consumer]) | (keysOnlyFeeds ? this.constant('FEED_KEYS_ONLY') : 0);
    const consumers = this.#feedConsumers;
    this.#core.functions.setFeedConsumers(on ? consumers | bits : consumers & ~bits);
  }

  isPublishing(consumer: FeedConsumer): boolean {
    return (this.#feedConsumers & this.constant(FEED_BITS[consumer])) !== 0;
  }

  get #feedConsumers(): number {
    return Atomics.load(this.headerWord('H_FEED_CONSUMERS'), 0);
  }

  /** Whether the lane's thread is in the core. If not, its next batch sees an earlier `publish`. */
  isInBatch(lane: number): boolean {
    const blockAt = (this.#core.functions.feedHeadAt(lane) >>> 0) - this.constant('L_FEED_HEAD');
    return Atomics.load(this.#counters, (blockAt + this.constant('L_EPOCH')) / 8) !== 0n;
  }

  /** Whether the lane is pinned or holds the gate, so that others may have to wait for it. */
  isHoldingUp(lane: number): boolean {
    return this.#core.functions.isHoldingUp(lane) !== 0;
  }

  /**
   * Rejects all writes, including replicated ones, with `status`; 0 accepts them again. Writes
   * already executing may still complete.
   */
  rejectWrites(status: number): void {
    this.#core.functions.rejectWrites(status);
  }

  /** See `Store.expectLocations`. */
  expectLocations(isExpected: boolean): void {
    this.#core.functions.expectLocations(Number(isExpected));
  }

  setReadOnlyDatabases(mask: number): void {
    this.#core.functions.setReadOnlyDatabases(mask);
  }

  setFollowingDatabases(mask: number): void {
    this.#core.functions.setFollowingDatabases(mask);
  }

  /** See `Store.setLease`. */
  setLease(untilMs: number, databases: number): void {
    this.#core.functions.setMasterLease(untilMs, databases);
  }

  /** See `Store.withhold`. */
  withhold(writtenMs: number, databases: number, endMs: number): void {
    this.#core.functions.withhold(writtenMs, databases, endMs);
  }

  get withheldUntilMs(): number {
    return Number(Atomics.load(this.#longWord('H_WITHHELD_END'), 0));
  }

  /** See `Store.distrustRemoteCopies`. */
  distrustRemoteCopies(untilMs: number): void {
    this.#raise(this.constant('H_UNDELIVERED_UNTIL') / 8, BigInt(untilMs));
  }

  /** See `Store.expiryHorizon`. */
  get expiryHorizon(): ExpiryHorizon {
    const word = Atomics.load(this.#longWord('H_EXPIRY_HORIZON'), 0);
    return {
      timeMs: Number(word >> BigInt(DATABASES)),
      databases: Number(BigInt.asUintN(DATABASES, word)),
    };
  }

  set expiryHorizon({ timeMs, databases }: ExpiryHorizon) {
    const time = BigInt(databases === 0 ? 0 : timeMs);
    Atomics.store(
      this.#longWord('H_EXPIRY_HORIZON'),
      0,
      (time << BigInt(DATABASES)) | BigInt(databases),
    );
  }

  #longWord(name: string): BigUint64Array {
    return new BigUint64Array(this.handle.memory.buffer, this.constant(name), 1);
  }

  get readOnlyStatus(): number {
    this.#readOnlyStatus ??= this.headerWord('H_READ_ONLY_STATUS');
    return Atomics.load(this.#readOnlyStatus, 0);
  }
}

function hashWords(options: ArenaOptions): Uint32Array {
  const key = options.hashKey ?? (options.random ?? systemRandom).bytes(HASH_KEY_BYTES);
  if (key.length !== HASH_KEY_BYTES) {
    throw new InputError(`the hash key must be ${HASH_KEY_BYTES} bytes, got ${key.length}`);
  }
  return new Uint32Array(Uint8Array.from(key).buffer);
}

/** The item limit as the core expects it: 0 means unlimited. */
function itemLimit({ maxItems, quotas = [] }: ArenaOptions): number {
  if (maxItems === undefined) return 0;
  if (quotas.length > 0) throw new InputError('maxItems cannot be combined with quotas');
  if (Number.isInteger(maxItems) && maxItems >= 1 && maxItems <= MAX_ITEMS_MAX) return maxItems;
  throw new InputError(`maxItems must be an integer from 1 to ${MAX_ITEMS_MAX}, got ${maxItems}`);
}

function itemSize({ itemBytes = ITEM_BYTES.default }: ArenaOptions): number {
  const { min, max } = ITEM_BYTES;
  if (Number.isInteger(itemBytes) && itemBytes >= min && itemBytes <= max) return itemBytes;
  throw new InputError(`itemSize must be from ${min} to ${max} bytes, got ${itemBytes}`);
}

function policyCode({ policy = 's3fifo' }: ArenaOptions): number {
  // JavaScript callers can pass any string.
  if (Object.hasOwn(POLICY_CODES, policy)) return POLICY_CODES[policy];
  throw new InputError(
    `policy must be one of ${Object.keys(POLICY_CODES).join(', ')}, got ${policy}`,
  );
}

function format(core: Core, geometry: ArenaGeometry, options: ArenaOptions): void {
  const [key0 = 0, key1 = 0, key2 = 0, key3 = 0] = hashWords(options);
  const needed =
    core.functions.format(
      geometry.storeBytes,
      geometry.lanes,
      geometry.inboxBytes,
      geometry.outboxBytes,
      geometry.feedBytes,
      geometry.segmentBytes,
      geometry.maxValueBytes,
      policyCode(options),
      options.promotion ?? 1,
      itemLimit(options),
      itemSize(options),
      options.tier?.minValueBytes ?? 0,
      Math.ceil((options.tier?.bytes ?? 0) / MIB),
      options.tier?.stubs ?? 0,
      key0,
      key1,
      key2,
      key3,
      geometry.maxStoreBytes,
      geometry.frontPages < geometry.pages ? geometry.frontPages * PAGE_BYTES : 0,
    ) >>> 0;
  if (needed === 0) return;
  throw new InputError(
    `memory ${formatSize(geometry.storeBytes)} is too small for ${geometry.lanes} threads ` +
      '(including the main and data log threads) and values of ' +
      `${formatSize(geometry.maxValueBytes)}: it must be at least ${Math.ceil(needed / 1024)}kb`,
  );
}

function writeTreeShape(arena: Arena, shape: TreeShape): void {
  arena.headerWord('H_PACKED_BYTES_MAX')[0] = shape.packedBytes;
  arena.headerWord('H_LEAF_BYTES_MAX')[0] = shape.leafBytes;
  arena.headerWord('H_CHILDREN_MAX')[0] = shape.children;
}

/** Places the eviction watermarks, which only replication needs, after the lane buffers. */
function placeEvictionWatermarks(arena: Arena): void {
  const { lanes, inboxBytes, outboxBytes, feedBytes } = arena.geometry;
  const at = arena.headerWord('H_BUFFERS_AT')[0] ?? 0;
  arena.headerWord('H_WATERMARKS_AT')[0] = at + lanes * (inboxBytes + outboxBytes + feedBytes);
}
