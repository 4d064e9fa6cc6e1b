/**
 * The layout of the arena: one shared memory, laid out once by `format` and never moved.
 *
 *   0          header            HEADER_BYTES: geometry, then the shared words, one cache line each
 *   4096       CRC tables        see `slot.ts`
 *   8192       static data       the texts of `redis/`
 *   114688     key locks         a byte each, up to STATIC_END: see `keyLocks.ts`
 *   lanesAt    lanes             LANE_BYTES each: one per thread
 *   floorsAt   version floors    FLOORS x 8
 *   ghostAt    ghost buckets     8 each
 *   tableAt    buckets           BUCKET_BYTES each
 *   countsAt   chain counts      16 per 64 buckets: see `chainDatabases.ts`
 *   segmentsAt segment headers   SEGMENT_HEADER_BYTES each
 *   pagesAt    page words        PAGES_PER_SEGMENT x 8 per segment
 *   deadAt     dead bytes        4 per segment and lane
 *   storeAt    segments          segmentBytes each
 *   buffersAt  inbox, outbox and feed ring of each lane
 *   watermarks 8 per key slot, if there are feeds: see `evictionWatermark.ts`
 *   digests    DIGEST_BYTES per leaf, if there are feeds: see `walk.ts`
 *   notices    a buffer per lane, if there are feeds: see `readNotices.ts`
 *   slot keys  4 per database and key slot, if they are counted: see `keyCounts.ts`
 *   due times  8 per range of the table, if there can be events: see `events.ts`
 *   workspaces one per lane, and the large staging area: see `redis/workspace.ts`
 *   samples    the ring of `keySample.ts`, at the end of the memory
 *
 * In an arena that can grow, the parts from the ghost to the segments come behind the samples, and
 * have room for their largest size. The buffers so keep offsets that V8 takes for small integers.
 *
 * All static data is constant, because every new instance rewrites it in the shared memory.
 * Each instance copies the geometry into its own globals when it attaches.
 */

export const HEADER_BYTES: u32 = 4096;
/** `memoryBase` and `initialMemory` of `asconfig.json` enclose the static data. */
export const STATIC_END: u32 = 128 << 10;
export const KEY_LOCKS: u32 = 16 << 10;
export const KEY_LOCKS_AT: u32 = STATIC_END - KEY_LOCKS;
export const LANE_BYTES: u32 = 8192;
export const LANES_MAX: u32 = 64;
export const LINE_BYTES: u32 = 64;
export const LINES_PER_BUCKET: u32 = 2;
export const BUCKET_BYTES: u32 = 128;
export const FLOORS: u32 = 4096;
export const SEGMENT_HEADER_BYTES: u32 = 64;
export const PAGES_PER_SEGMENT: u32 = 16;
export const PAGES_PER_SEGMENT_SHIFT: u32 = 4;
export const DIGEST_LEAVES: u32 = 1 << 16;
export const DIGEST_BYTES: u32 = 16;
export const BUFFER_ALIGN: u32 = 64;
/** See `redis/workspace.ts`. A workspace ends with the table of `waiters.ts`. */
export const WORKSPACE_BYTES: u32 = 8 << 20;
export const WAITERS_BYTES: u32 = 1 << 20;
/** The staging area within a workspace. */
export const STAGING_AREA_AT: u32 = 3 << 20;
export const STAGING_AREA_BYTES: u32 = 4092 << 10;

/** The low bits of a version: see `version.ts`. */
export const VERSION_COUNTER_BITS: u64 = 22;

/** The header of a feed record: see `feed.ts`. */
export const RECORD_HEADER_BYTES: u32 = 32;

/** Feed consumers, as bits for `setFeedConsumers`. */
export const FEED_LOG: u32 = 1;
export const FEED_PEERS: u32 = 2;
/** Shares the tail of FEED_PEERS, but does not make deletes and expiry leave tombstones. */
export const FEED_WATCH: u32 = 4;
/** Set with FEED_WATCH in an arena that never has another consumer: records omit the value. */
export const FEED_KEYS_ONLY: u32 = 8;

/** Segment size limits. The smallest automatic size holds the longest key. */
export const SEGMENT_BYTES_MIN: u32 = 4096;
export const SEGMENT_BYTES_AUTO_MIN: u32 = 128 << 10;
export const SEGMENT_BYTES_AUTO_MAX: u32 = 4 << 20;
export const SEGMENTS_MIN: u32 = 32;
/** `format` sizes segments for at most this many, since cleaners scan all their headers. */
export const SEGMENTS_TARGET: u32 = 1024;
/** The base table has one bucket of 15 entries per 14 items of the expected size. */
export const ITEMS_PER_BUCKET_TARGET: u32 = 14;
/** The ghost is initially sized for an arena full of items of this percentage of that size. */
export const GHOST_ITEM_PERCENT: u32 = 121;
/** With smaller items, the ghost grows by up to this many segments. */
export const GHOST_SEGMENTS_MAX: u32 = 128;

/** A larger collection becomes a tree (`treeNode.ts`), and a larger leaf or branch is split. */
export const PACKED_BYTES_MAX: u32 = 4096;
const LEAF_BYTES_MAX: u32 = 1024;
export const CHILDREN_MAX: u32 = 32;

/** The positions of keys: the values of the upper half of a hash. */
export const POSITIONS: u64 = 1 << 32;

/*
 * Geometry, written by `format`. Only `resize.ts` and `rehash.ts` change a few of these words:
 * those of the table in the exclusive section, and the counts of segments at any time, because a
 * stale count only hides free segments or shifts a threshold.
 */
export const H_MAGIC: u32 = 64;
export const H_LANES: u32 = 68;
export const H_LANES_AT: u32 = 72;
export const H_FLOORS_AT: u32 = 76;
export const H_SEGMENTS_AT: u32 = 80;
export const H_SEGMENTS: u32 = 84;
export const H_SEGMENT_SHIFT: u32 = 88;
export const H_PAGES_AT: u32 = 92;
export const H_GHOST_AT: u32 = 96;
export const H_GHOST_BUCKETS: u32 = 100;
export const H_TABLE_AT: u32 = 104;
export const H_TABLE_BUCKETS: u32 = 108;
export const H_STORE_AT: u32 = 112;
export const H_BUFFERS_AT: u32 = 116;
export const H_INBOX_BYTES: u32 = 120;
export const H_OUTBOX_BYTES: u32 = 124;
export const H_FEED_BYTES: u32 = 128;
export const H_VALUE_BYTES_MAX: u32 = 132;
export const H_POLICY: u32 = 136;
export const H_PROMOTION: u32 = 140;
export const H_STORE_BYTES: u32 = 144;
export const H_MIN_STORE_BYTES: u32 = 148;
export const H_KEY0: u32 = 152;
export const H_KEY1: u32 = 160;
export const H_DEAD_AT: u32 = 168;
export const H_ITEMS_MAX: u32 = 172;
export const H_TIER_MIN_BYTES: u32 = 176;
export const H_TIER_MIB: u32 = 180;
/** The offset of the eviction watermarks, 0 = none. Written by the host. */
export const H_WATERMARKS_AT: u32 = 184;
/** The offset of the ring of `keySample.ts`. Written by the host. */
export const H_SAMPLES_AT: u32 = 188;
/** The offset of the workspaces, and the size of the large staging area. Written by the host. */
export const H_WORKSPACES_AT: u32 = 192;
export const H_LARGE_STAGING_BYTES: u32 = 196;
/** The offset of the table of `keyCounts.ts`, 0 = none. Written by the host. */
export const H_SLOT_KEYS_AT: u32 = 200;
/** Written by the host: fewer spins at a key lock, for tests; 0 = the default. */
export const H_LOCK_SPINS: u32 = 204;
/** The due times of `table/dueFields.ts`, or 0. */
export const H_DUE_FIELDS_AT: u32 = 208;
/** Written by the host: see `storedBytesMax` and `feedWindowBytes`. */
export const H_STORED_BYTES_MAX: u32 = 212;
export const H_FEED_WINDOW_BYTES: u32 = 216;
/** The most segments that the arena has room for, and those that are not released. */
export const H_SEGMENTS_MAX: u32 = 220;
export const H_USABLE_SEGMENTS: u32 = 224;
/** `rehash.ts`: the lower number of chains, and the split, a u64. Both are 0 between passes. */
export const H_LOW_BUCKETS: u32 = 228;
export const H_SPLIT: u32 = 232;
export const H_IS_TABLE_GROWING: u32 = 240;
export const H_COUNTS_AT: u32 = 244;
/** What the arena has once it has reached the size H_STORE_BYTES. */
export const H_WANTED_SEGMENTS: u32 = 248;
export const H_WANTED_BUCKETS: u32 = 252;
/** H_STORE_BYTES and H_TABLE_BUCKETS as `format` has set them. */
export const H_FIRST_STORE_BYTES: u32 = 3832;
export const H_FIRST_BUCKETS: u32 = 3836;

/**
 * Shared words, grouped by cache line. `docs/internals/store.md#threads` has the rules. The first
 * is the global epoch, which any lane adds to atomically.
 */
export const H_EPOCH: u32 = 256;
/** The highest of H_CLEAR_VERSIONS. Any lane raises it by CAS. */
export const H_CLEAR_VERSION: u32 = 320;
/** Clears up to this version are not reported in quorum reads. Written by the host. */
export const H_LOCAL_CLEAR_VERSION: u32 = 328;
/** The highest version known from the data log or from peers. Written by the host. */
export const H_OBSERVED_VERSION: u32 = 336;
/** Written by the host, a flag: see `versionOfTouch`. */
export const H_HAS_REMOTES: u32 = 344;
/** Two masks of databases, a u16 each, which change atomically: see `incompleteDatabases.ts`. */
export const H_UNSAVED_EVICTIONS: u32 = 348;
/** Written by the host, a u64: see `mayBeLate`. */
export const H_UNDELIVERED_UNTIL: u32 = 360;
/** Each value is handed out once, by CAS. */
export const H_OVERFLOW_BUMP: u32 = 384;
/**
 * `shrink.ts`: the obsolete overflow buckets, the entry being moved, the chains left to do. Written
 * only in the exclusive section.
 */
export const H_OBSOLETE_OVERFLOWS: u32 = 392;
export const H_MOVING: u32 = 400;
export const H_SHRINK_CHAINS: u32 = 408;
/** A futex that counts clears, on which the host's sweeper waits. */
export const H_CLEAR_COUNT: u32 = 412;
/** Counts the pages that list one database, as those of clients do, by an atomic add. */
export const H_CLIENT_SCANS: u32 = 416;
/** `unlistedKeys.ts`: a count by an atomic add, and words that lanes set and the host takes. */
export const H_LOGGED_SCANS: u32 = 420;
export const H_SCANNED_PREFIXES: u32 = 424;
export const SCANNED_PREFIXES: u32 = 6;
/** Each value is handed out once, by an atomic add. */
export const H_SEGMENT_SEQUENCE: u32 = 448;
/**
 * The newest segments, in which S3-FIFO ignores first hits: see `s3fifo.ts`. Cleaners store it
 * plainly, because a stale value only changes which hits count.
 */
export const H_CORRELATED_SEGMENTS: u32 = 456;
/** A hint, like the next word: a wrong value only costs a little work. */
export const H_FREE_HINT: u32 = 512;
/** Extra segments to keep free, because threads recently had to wait for memory. */
export const H_FREE_EXTRA: u32 = 516;
/** This and the hand advance atomically, so each value is handed out once. */
export const H_GHOST_CLOCK: u32 = 576;
export const H_GHOST_HAND: u32 = 584;
/** A hint that changes by CAS. It includes buckets only once they exist. */
export const H_GHOST_SHAPE: u32 = 640;
/** Each value is handed out once, atomically. */
export const H_SWEEP_CURSOR: u32 = 704;
/**
 * The clears whose items the host's sweep has removed: see `sweep.ts`. Stored after a whole pass
 * that began after them.
 */
export const H_SWEPT_CLEARS: u32 = 712;
/** Read for each record. A new consumer sets its bit, and then moves its tail to the head. */
export const H_FEED_CONSUMERS: u32 = 768;
/** The status that writes are rejected with, 0 = none. Read once per batch. */
export const H_READ_ONLY_STATUS: u32 = 772;
/** The gate of the exclusive section: see `exclusiveSection.ts`. Read once per batch. */
export const H_GATE: u32 = 776;
/**
 * The share of the keys that is sampled, times 2^31. Written by the host. A stale read only samples
 * a few requests more or less.
 */
export const H_SAMPLE_LIMIT: u32 = 780;
/**
 * The classes of keyspace events that are on: see `events.ts`. Written by the host. A write that
 * misses a change is found by the sweep of all ranges that follows it.
 */
export const H_EVENT_CLASSES: u32 = 784;
/** See `changeStamp.ts`. Read by every write. */
export const H_CHANGE_TIME: u32 = 788;
/** Whether the data log will report the location of each value: see `stub.ts`. */
export const H_EXPECTS_LOCATIONS: u32 = 792;
/**
 * The share of the reads that is picked, times 2^31: see `keySample.ts`. It changes by CAS, and a
 * stale read only gives a few picks a wrong weight.
 */
export const H_PICK_LIMIT: u32 = 796;
/** `removedTrees.ts`: the lane that frees plus 1, and the stack, a u64. Read once per batch. */
export const H_FREEING_LANE: u32 = 3984;
export const H_REMOVED_TREES: u32 = 3992;
/** A u64: see `lostBuilds.ts`. */
export const H_LOST_BUILDS: u32 = 4000;
/**
 * A u64 each: see `withholding.ts`. The versions only grow, by CAS, and are stored before their
 * end.
 */
export const H_WITHHELD: u32 = 800;
export const H_WITHHELD_END: u32 = 808;
/** A u64: see `masterLease.ts`. Written by the host. */
export const H_MASTER_LEASE: u32 = 816;
/**
 * Written by the host, a u64: see `expiryHorizon.ts`. A lane copies it once in each call, so that
 * no item expires in the middle of a request.
 */
export const H_EXPIRY_HORIZON: u32 = 824;
/** A bit for each lane that has waiters, in a u64, and their next ticket: see `waiters.ts`. */
export const H_WAITING_LANES: u32 = 3840;
export const H_WAITER_TICKET: u32 = 3904;
/** This and the next three are sums, which any lane adds to atomically. */
export const H_PAGE_BYTES_SMALL: u32 = 832;
export const H_PAGE_BYTES_MAIN: u32 = 840;
export const H_LANES_ATTACHED: u32 = 896;
export const H_OVERFLOWS: u32 = 960;
export const H_PRESSURE: u32 = 968;
/** The clock of `recency.ts` and the length of its ticks. A race only adds or lengthens a tick. */
export const H_RECENCY_CLOCK: u32 = 1408;
export const H_RECENCY_QUANTUM: u32 = 1472;
/** The hand of `lfu.ts`. An atomic add hands out each bucket once. */
export const H_LFU_HAND: u32 = 1536;
/**
 * W-TinyLFU: sketch increments, blocks left to halve, two region clocks, the hill climber. A CAS
 * chooses the one lane that halves, advances a clock or takes a step.
 */
export const H_SKETCH_COUNT: u32 = 1664;
export const H_SKETCH_UNHALVED: u32 = 1728;
export const H_PROBATION_CLOCK: u32 = 1792;
export const H_PROTECTED_CLOCK: u32 = 1856;
export const H_CLIMB: u32 = 1920;
/** Fault injection: allocations until one fails (0 = none), and allocations so far. */
export const H_FAULT_COUNTDOWN: u32 = 1992;
export const H_ALLOCATIONS: u32 = 1996;
/**
 * The number of segments the ghost has taken, and their offsets (u32 each). Both change by CAS, and
 * the loser of a race returns its segment.
 */
export const H_GHOST_GROWN: u32 = 1984;
export const H_GHOST_SEGMENTS: u32 = 2048;
/** One u64 per target of a clear: see `version.ts`. Any lane raises them by CAS. */
export const H_CLEAR_VERSIONS: u32 = 2560;
/** Written by the host: the quota of each database, a u32 of bytes (`quota.ts`). */
export const H_QUOTA_BYTES: u32 = 2752;
/** Written by the host: the masks of the databases with a quota, in a u64 (`quota.ts`). */
export const H_QUOTAS: u32 = 2816;
/** Written by the host: the mask of the databases that have been durable since the start, a u32. */
export const H_ALWAYS_DURABLE: u32 = 2824;
/** Written by the host: the factor by which a merge may exceed a quota, an f32. */
export const H_QUOTA_SLACK: u32 = 2828;
/** A mask, a u32: see `incompleteDatabases.ts`. */
export const H_INCOMPLETE_DATABASES: u32 = 2868;
/** Written by the host, a u16 each: see `readOnly.ts`. */
export const H_READ_ONLY_DATABASES: u32 = 2872;
export const H_FOLLOWING_DATABASES: u32 = 2874;
/** One u64 per database: see `evictionWatermark.ts`. */
export const H_DATABASE_WATERMARKS: u32 = 2880;
/**
 * 128 bytes: see `editLocks.ts`. Plain accesses may tear, but the locks are advisory, and a commit
 * checks versions anyway.
 */
export const H_EDIT_LOCKS: u32 = 3008;
/** Sixteen u64s that identify the latest complete series: see `writePart.ts`. */
export const H_RECEIPTS: u32 = 3136;
/** The slots of `snapshot.ts`, 512 bytes in all. */
export const H_SNAPSHOTS: u32 = 3264;
/**
 * `recentDeletes.ts`, a u64 each: the bytes counted, and the expiries at which the current
 * generation and the one before began. The host resets the last when a database becomes durable.
 */
export const H_DELETES_BYTES: u32 = 3776;
export const H_DELETES_GENERATION: u32 = 3784;
export const H_DELETES_HORIZON: u32 = 3792;
/** Written by the host: a smaller shape of trees, for tests; 0 = the default. */
export const H_PACKED_BYTES_MAX: u32 = 3968;
export const H_LEAF_BYTES_MAX: u32 = 3972;
export const H_CHILDREN_MAX: u32 = 3976;
/** Whether the arena has ever had a tree. */
export const H_HAS_TREES: u32 = 3980;
/** The ticket of the next edit record: see `feed.ts`. An atomic add hands out each once. */
export const H_TICKET: u32 = 4032;
/** The block of u64 gauges written by `collectGauges`. */
export const H_GAUGES: u32 = 1024;

export const MAGIC: u32 = 0x4f524c01;

/**
 * A lane: the state one thread publishes to the others, its counters and its scratch space. Only
 * its thread writes these words, or `recoverLane` after that has exited. So those that no other
 * running thread reads need no atomic access.
 */
export const L_EPOCH: u32 = 0;
/** The clock, stored atomically, and the highest version, stored plainly. Clears read both. */
export const L_NOW: u32 = 8;
export const L_VERSION_MAX: u32 = 16;
export const L_ATTACHED: u32 = 24;
/** An overflow bucket that lost the race to be linked, kept for reuse. */
export const L_SPARE_BUCKET: u32 = 28;
/** The cleaner's state: see `cleaner.ts`. */
export const L_CLEANING: u32 = 32;
/** The item whose pages or nodes this lane is about to retire, 0 = none: see `entry.ts`. */
export const L_REMOVING: u32 = 48;
/** The head of the edit record that this lane prepared last: see `feed.ts`. */
export const L_EDITED: u32 = 52;
/** The lock of the key that the lane is writing, and the entries of its commit: `keyLocks.ts`. */
export const L_WRITING: u32 = 56;
export const L_COMMIT: u32 = 60;
/**
 * The head is stored after its record is complete, and the end of a prepared record before the CAS
 * that makes its write visible.
 */
export const L_FEED_HEAD: u32 = 64;
export const L_FEED_PREPARED: u32 = 68;
/** The last clear version that the lane has read, and its L_VERSION_MAX then: see `version.ts`. */
export const L_CLEAR_SEEN: u32 = 72;
export const L_VERSION_BEFORE_CLEAR: u32 = 80;
/** The lane's unfinished changes of durable databases: see `consistentCut.ts`. */
export const L_CUT_WORD: u32 = 88;
/** Counts the lane's feed records of other databases, except those of peers, and wraps. */
export const L_CACHE_RECORDS: u32 = 92;
/** The database plus 1 of a commit that has begun to write, in one of its arenas; else 0. */
export const L_DECIDED: u32 = 96;
/** The pending item that this lane is inserting, 0 = none: see `commands/insert.ts`. */
export const L_INSERTING: u32 = 100;
/** The chain in which this lane is replacing a tombstone, 0 = none: see `chainDatabases.ts`. */
export const L_REVIVING: u32 = 104;
/** Odd while the lane stores a transaction of another database: see `consistentCut.ts`. */
export const L_COMMIT_WORD: u32 = 108;
/** The bytes of filler, perhaps 0, before the feed's latest record at the front of its ring. */
export const L_FEED_FILLER: u32 = 112;
/** The draft whose nodes this lane is passing to its key, 0 = none: see `commands/draft.ts`. */
export const L_COMMITTED_DRAFT: u32 = 120;
/**
 * The tails of the two feed consumers: the data log and replication. Each is written by its
 * consumer, so the lane can only underestimate the free space.
 */
export const L_FEED_TAIL: u32 = 128;
export const L_FEED_PEERS_TAIL: u32 = 160;
/** Aligned plain stores, so a reader may only see slightly stale values. */
export const L_COUNTERS: u32 = 192;
/** W-TinyLFU: the lane's net item count per region (`regionCounts.ts`), hits and misses. */
export const L_REGIONS: u32 = 704;
export const L_HITS: u32 = 736;
export const L_MISSES: u32 = 744;
/**
 * How far the lane's segment for new items is filled (`window.ts`). Stored after the items before
 * it are published, and trusted only while the lane fills that segment.
 */
export const L_FILLED: u32 = 752;
/** The reads from which the sample is drawn, a wrapping u32 each: see `keySample.ts`. */
export const L_SAMPLE_HITS: u32 = 760;
export const L_SAMPLE_MISSES: u32 = 764;
/** Scratch for decimal text. */
export const L_TEXT: u32 = 768;
/** The header and two fields of the request for a record: see `streamedRecord.ts`. */
export const L_RECORD_REQUEST: u32 = 920;
/** The keys with a TTL, an i32 for each database: see `quota.ts`. */
export const L_EXPIRING_KEYS: u32 = 960;
/** The current batch: 64 request slots, see `slot.ts`. */
export const L_BATCH: u32 = 1024;
/** The lane's counters for each database: see `quota.ts`. */
export const L_DATABASES: u32 = 3584;
/** Scratch space for `cleanerBatch.ts`, `sample.ts` and `path.ts`. */
export const L_SCRATCH: u32 = 4096;
/** Within it, behind the path: the reference that `chunks.ts` has made last. */
export const L_REFERENCE: u32 = 5120;
/** Hashes of evicted keys not yet written to the ghost: see `ghost.ts`. */
export const L_EVICTED: u32 = 5632;
/** Bump cursors of the lane's active segments: see `allocator.ts`. */
export const L_CURSORS: u32 = 6144;
/** The segments the lane will clean next: see `victimSelection.ts`. */
export const L_VICTIMS: u32 = 6432;
/** The lane's eviction candidates: see `candidates.ts`. */
export const L_CANDIDATES: u32 = 6816;
/** Disk reads needed by the last `execute`: see `pendingReads.ts`. */
export const L_PENDING_READS: u32 = 7360;

/* This instance's copy of the geometry. */
export let lane: u32 = 0;
export let laneAt: u32 = 0;
export let lanes: u32 = 0;
export let lanesAt: u32 = 0;
export let floorsAt: u32 = 0;
export let segmentsAt: u32 = 0;
export let segmentsMax: u32 = 0;
export let segmentShift: u32 = 0;
export let segmentBytes: u32 = 0;
export let pageWordsAt: u32 = 0;
export let deadAt: u32 = 0;
export let pageShift: u32 = 0;
export let pageBytes: u32 = 0;
export let ghostAt: u32 = 0;
export let ghostBuckets: u32 = 0;
export let tableAt: u32 = 0;
export let countsAt: u32 = 0;
export let storeAt: u32 = 0;
/** The largest value that a client may write. A longer collection is copied in parts. */
export let valueBytesMax: u32 = 0;
/** The largest value or element from a log, a peer or a backup. The buffers have room for it. */
export let storedBytesMax: u32 = 0;
export let policy: u32 = 0;
export let promotion: u32 = 0;
/** The item limit, 0 = none. */
export let itemsMax: u32 = 0;
/** Values of at least this size stay readable on disk after eviction; 0 = no disk tier. */
export let tierMinBytes: u32 = 0;
/** The limit on disk data referenced by stubs, in MiB; 0 = none. */
export let tierMib: u32 = 0;
export let packedBytesMax: u32 = 0;
export let leafBytesMax: u32 = 0;
export let childrenMax: u32 = 0;
export let inboxBytes_: u32 = 0;
export let outboxBytes_: u32 = 0;
export let feedBytes_: u32 = 0;
/** The front of a ring, which is all that the values of clients use: see `feed.ts`. */
export let feedWindowBytes: u32 = 0;
export let inboxAt_: u32 = 0;
export let outboxAt_: u32 = 0;
export let feedAt_: u32 = 0;
export let key0: u64 = 0;
export let key1: u64 = 0;

@inline
export function alignUp(n: u32, to: u32): u32 {
  return (n + to - 1) & ~(to - 1);
}

/** The number of segments that have ever been usable, which bounds a loop over all of them. */
@inline
export function allSegments(): u32 {
  return load<u32>(H_SEGMENTS);
}

/** The number of segments that are not released, which is the measure of the arena's size. */
@inline
export function usableSegments(): u32 {
  return load<u32>(H_USABLE_SEGMENTS);
}

/** The number of chains. Some are empty while `isRehashing`. */
@inline
export function tableBuckets(): u32 {
  return load<u32>(H_TABLE_BUCKETS);
}

@inline
export function isRehashing(): bool {
  return load<u32>(H_LOW_BUCKETS) != 0;
}

/** The number of the chain that holds a position: see `rehash.ts`. */
@inline
export function chainOf(position: u64): u32 {
  const chainsAt = select<u32>(H_LOW_BUCKETS, H_TABLE_BUCKETS, position < load<u64>(H_SPLIT));
  return u32((position * u64(load<u32>(chainsAt))) >> 32);
}

/** The first position in chain `n` or a later one. */
export function firstPositionOf(n: u32): u64 {
  const split = load<u64>(H_SPLIT);
  const low = u64(load<u32>(H_LOW_BUCKETS));
  const belowSplit = low == 0 ? split : ((u64(n) << 32) + low - 1) / low;
  if (belowSplit < split) return belowSplit;
  return max(split, ((u64(n) << 32) + tableBuckets() - 1) / tableBuckets());
}

/** The offset of lane `n`'s block. */
@inline
export function laneBlock(n: u32): u32 {
  return lanesAt + n * LANE_BYTES;
}

/** The sum of the 64-bit counters at `offset` in the blocks of all lanes. */
export function sumOverLanes(offset: u32): i64 {
  let sum: i64 = 0;
  for (let n: u32 = 0; n < lanes; n++) sum += atomic.load<i64>(laneBlock(n) + offset);
  return sum;
}

/** The mask of the databases that have an enforced quota now. */
@inline
export function enforcedQuotas(): u32 {
  return u32(atomic.load<u64>(H_QUOTAS)) & 0xffff;
}

/** Reads the geometry into this instance, as lane `n`. */
export function readGeometry(n: u32): void {
  lane = n;
  lanes = load<u32>(H_LANES);
  lanesAt = load<u32>(H_LANES_AT);
  laneAt = laneBlock(n);
  floorsAt = load<u32>(H_FLOORS_AT);
  segmentsAt = load<u32>(H_SEGMENTS_AT);
  segmentsMax = load<u32>(H_SEGMENTS_MAX);
  segmentShift = load<u32>(H_SEGMENT_SHIFT);
  segmentBytes = 1 << segmentShift;
  pageWordsAt = load<u32>(H_PAGES_AT);
  deadAt = load<u32>(H_DEAD_AT);
  pageShift = segmentShift - PAGES_PER_SEGMENT_SHIFT;
  pageBytes = 1 << pageShift;
  ghostAt = load<u32>(H_GHOST_AT);
  ghostBuckets = load<u32>(H_GHOST_BUCKETS);
  tableAt = load<u32>(H_TABLE_AT);
  countsAt = load<u32>(H_COUNTS_AT);
  storeAt = load<u32>(H_STORE_AT);
  valueBytesMax = load<u32>(H_VALUE_BYTES_MAX);
  storedBytesMax = max<u32>(load<u32>(H_STORED_BYTES_MAX), valueBytesMax);
  policy = load<u32>(H_POLICY);
  promotion = load<u32>(H_PROMOTION);
  itemsMax = load<u32>(H_ITEMS_MAX);
  tierMinBytes = load<u32>(H_TIER_MIN_BYTES);
  tierMib = load<u32>(H_TIER_MIB);
  key0 = load<u64>(H_KEY0);
  key1 = load<u64>(H_KEY1);
  packedBytesMax = readOrDefault(H_PACKED_BYTES_MAX, PACKED_BYTES_MAX);
  leafBytesMax = readOrDefault(H_LEAF_BYTES_MAX, LEAF_BYTES_MAX);
  childrenMax = readOrDefault(H_CHILDREN_MAX, CHILDREN_MAX);
  readBuffers(n);
}

function readOrDefault(at: u32, maximum: u32): u32 {
  return load<u32>(at) == 0 ? maximum : min<u32>(load<u32>(at), maximum);
}

/** Reads the offsets of lane `n`'s inbox, outbox and feed ring. */
function readBuffers(n: u32): void {
  inboxBytes_ = load<u32>(H_INBOX_BYTES);
  outboxBytes_ = load<u32>(H_OUTBOX_BYTES);
  feedBytes_ = load<u32>(H_FEED_BYTES);
  feedWindowBytes = readOrDefault(H_FEED_WINDOW_BYTES, feedBytes_);
  inboxAt_ = load<u32>(H_BUFFERS_AT) + n * (inboxBytes_ + outboxBytes_ + feedBytes_);
  outboxAt_ = inboxAt_ + inboxBytes_;
  feedAt_ = outboxAt_ + outboxBytes_;
}

/** The offset of lane `n`'s feed ring. */
export function feedRing(n: u32): u32 {
  return load<u32>(H_BUFFERS_AT) + n * (inboxBytes_ + outboxBytes_ + feedBytes_)
    + inboxBytes_ + outboxBytes_;
}
