/**
 * The core: the cache's store on one shared memory. Host and core communicate through offsets into
 * that memory. The core has no managed allocations, clock or I/O. Layout constants are
 * exported so that the host does not have to repeat them.
 *
 * Layers, lowest first: base, memory, table, policy, collection, eviction, commands, redis, exec.
 * A folder imports only from itself and from lower layers.
 */
export * from "./base/wire";
export * from "./base/counters";
export { DATABASES } from "./base/database";
export {
  FEED_LOG, FEED_PEERS, FEED_WATCH, FEED_KEYS_ONLY, RECORD_HEADER_BYTES, LANE_BYTES, LINE_BYTES,
  BUCKET_BYTES, FLOORS, SEGMENT_HEADER_BYTES, PAGES_PER_SEGMENT, SEGMENT_BYTES_MIN, SEGMENTS_TARGET,
  H_LANES, H_LANES_AT, H_FLOORS_AT, H_SEGMENTS_AT, H_SEGMENTS, H_SEGMENT_SHIFT, H_PAGES_AT,
  H_GHOST_AT, H_GHOST_BUCKETS, H_TABLE_AT, H_TABLE_BUCKETS, H_STORE_AT, H_BUFFERS_AT, H_POLICY,
  H_KEY0, H_KEY1, H_DEAD_AT, H_CLEAR_VERSION, H_SWEEP_CURSOR, H_FEED_CONSUMERS, H_READ_ONLY_STATUS,
  H_PAGE_BYTES_SMALL, H_PAGE_BYTES_MAIN, H_OVERFLOWS, H_PROBATION_CLOCK, H_CLIMB, H_FAULT_COUNTDOWN,
  H_ALLOCATIONS, L_EPOCH, L_SPARE_BUCKET, L_CLEANING, L_FEED_HEAD, L_FEED_PREPARED, L_COUNTERS,
  L_CURSORS, L_BATCH, L_SCRATCH, L_EVICTED, L_TEXT, L_REGIONS, L_VICTIMS, L_CANDIDATES,
  L_PENDING_READS, H_WATERMARKS_AT, VERSION_COUNTER_BITS, H_LOCAL_CLEAR_VERSION, H_OBSERVED_VERSION,
  H_CLEAR_VERSIONS, H_QUOTA_BYTES, H_QUOTAS, H_QUOTA_SLACK, H_DATABASE_WATERMARKS, L_DATABASES,
  H_CLEAR_COUNT, H_SHRINK_CHAINS, H_PACKED_BYTES_MAX, H_LEAF_BYTES_MAX, H_CHILDREN_MAX, H_TICKET,
  H_SEGMENTS_MAX, H_WANTED_SEGMENTS, H_WANTED_BUCKETS, H_COUNTS_AT, H_STORE_BYTES,
  H_PICK_LIMIT, L_EXPIRING_KEYS, L_FEED_FILLER,
  H_REMOVED_TREES, H_SAMPLES_AT, H_SAMPLE_LIMIT, L_SAMPLE_HITS, L_SAMPLE_MISSES, H_RECENCY_QUANTUM,
  H_WORKSPACES_AT, H_LARGE_STAGING_BYTES, STATIC_END, H_SLOT_KEYS_AT, H_EVENT_CLASSES,
  H_VALUE_BYTES_MAX, H_STORED_BYTES_MAX, H_FEED_WINDOW_BYTES,
  WORKSPACE_BYTES, L_CUT_WORD, L_CACHE_RECORDS, H_DELETES_HORIZON, H_LOCK_SPINS, KEY_LOCKS,
  KEY_LOCKS_AT, L_WRITING, L_COMMIT, H_DUE_FIELDS_AT, H_ALWAYS_DURABLE, feedRing as feedAt,
  H_EXPIRY_HORIZON, H_INCOMPLETE_DATABASES, H_WITHHELD_END, H_HAS_REMOTES,
  L_COMMIT_WORD,
  H_UNDELIVERED_UNTIL, H_CLIENT_SCANS, H_LOGGED_SCANS, H_SCANNED_PREFIXES, SCANNED_PREFIXES,
  H_UNSAVED_EVICTIONS,
} from "./base/layout";
export { copyVectors } from "./base/bytes";
export * from "./base/permissions";
export { POLICY_TINYLFU } from "./base/policyKind";
export { rejectWrites } from "./base/readOnly";
export { setFollowingDatabases, setReadOnlyDatabases } from "./base/readOnly";
export { expectLocations } from "./memory/stub";
export { setMasterLease } from "./memory/masterLease";
export { TOMBSTONE_GRACE_MS } from "./memory/itemStatus";
export { withhold } from "./memory/withholding";
export { sipHash13 } from "./base/siphash";
export { SLOTS, fillCrcTables, slotOf } from "./base/slot";
export {
  CURSORS, CURSOR_BYTES, CURSOR_NEXT, CURSOR_END, CURSOR_SEGMENT, CURSOR_LEAF, CURSOR_COMMITTED,
} from "./memory/allocator";
export { closeGate, haveLanesLeft, isGateClosed, openGate } from "./memory/exclusiveSection";
export { FINGERPRINT_PREFIX_BYTES } from "./memory/fingerprint";
export {
  ITEM_HEADER_BYTES, ITEM_LONG_HEADER_BYTES, ITEM_ALIGN, STATE_MASK, STATE_LIVE, STATE_PENDING,
  ITEM_TOMBSTONE,
  ITEM_PAGED, ITEM_TREE, ITEM_LOCATED, ITEM_MERGED, ITEM_UNLINKED, ITEM_VERSION, ITEM_LIFETIME,
  ITEM_VALUE_LENGTH, ITEM_STATE, ITEM_KEY_LENGTH, ITEM_KIND, ITEM_POLICY_STATE,
  ITEM_LONG_KEY_LENGTH, ITEM_LONG_VALUE_LENGTH, ITEM_RENEWED, ITEM_RENEWED_HEADER_BYTES,
} from "./memory/item";
export {
  SAMPLE_RECORDS, SAMPLE_RECORD_BYTES, SAMPLE_HIT, SAMPLE_MISS, SAMPLE_DISK_READ, SAMPLE_WRITE,
  SAMPLE_DELETE, SAMPLE_PICKED_HIT, SAMPLE_PICKED_MISS,
} from "./memory/keySample";
export { PAGE_LIST_HEADER, PAGE_TAKEN, PAGE_OWNED } from "./memory/pages";
export {
  DATABASE_COUNTERS_BYTES, DATABASE_BYTES, DATABASE_EVICTED, DATABASE_KEYS, DATABASE_REFUSED,
  ITEM_CHARGE, databaseBytes, databaseKeys,
} from "./memory/quota";
export {
  SEGMENT_WORD, SEGMENT_USED, SEGMENT_DEAD_BASE, SEGMENT_EXPIRES_BY, SEGMENT_FREE, SEGMENT_ACTIVE,
  SEGMENT_SEALED, SEGMENT_CLEANING, SEGMENT_RETIRED, SEGMENT_OVERFLOW, SEGMENT_PAGES, POOL_SMALL,
  POOL_MAIN, POOL_STUB, POOL_LEAF, POOL_BRANCH,
} from "./memory/segment";
export {
  LOCATION_BYTES, STUB_INLINE_BYTES, LOCATION_FILE_SHIFT, LOCATION_BLOCK_SHIFT,
} from "./memory/stub";
export {
  HEAD_LENGTH, HEAD_COUNT, HEAD_ROOT, HEAD_SCORE_ROOT, HEAD_DIGEST, HEAD_BASE_VERSION,
  HEAD_NODE_BYTES, HEAD_CHUNK_ROOT, HEAD_NEXT_REMOVED, NODE_ENTRIES, NODE_LEVEL, NODE_FLAGS,
  NODE_HEADER_BYTES, NODE_DEAD, NODE_OF_LIST, DRAFT_BYTES,
} from "./memory/treeNode";
export { restartVersions } from "./eviction/versionRestart";
export { highestVersion, versionOfClear } from "./memory/version";
export { beginDurableBatch, endDurableBatch, setApplyingBatch } from "./table/consistentCut";
export { BUCKET_DATABASES, GROUP_BUCKETS } from "./table/chainDatabases";
export { takeCheckpoint } from "./table/changeStamp";
export { EVENTS_EXPIRED, EXPIRY_RANGES } from "./table/events";
export { WATERMARK_SLOTS } from "./table/evictionWatermark";
export {
  setFeedConsumers, FEED_FRONT_BYTES, RECORD_FILLER, RECORD_PUT, RECORD_REMOVE, RECORD_CLEAR,
  RECORD_PURGE, RECORD_EDIT, RECORD_RENEWAL,
} from "./table/feed";
export {
  WAITED_KEYS_MAX, WAITERS_KEY, waitersAt, openWaiters, updateWaiters, takeSignal, takeTicket,
  publishWaiters,
} from "./table/waiters";
export { isStreamReady, updateConsumers } from "./exec/streamWaiters";
export { REGION_SHIFT } from "./table/regionCounts";
export { ENTRIES_PER_BUCKET, BUCKET_LINK, ENTRY_POINTER_MASK } from "./table/table";
export { EVICTED_MAX } from "./policy/ghost";
export { CLIMB_SHARE } from "./policy/hillClimber";
export { noticeBufferAt } from "./policy/readNotices";
export { REGIONS } from "./policy/regions";
export { CHECKPOINT_IDLE_MS } from "./eviction/checkpoint";
export { freeRemovedTrees } from "./memory/removedTrees";
export { listDueHashes } from "./eviction/dueHashes";
export { CLEANER_BATCH_SIZE, CLEANER_SLOT_BYTES } from "./eviction/cleanerBatch";
export {
  changeCount, hasUnsweptClear, sweep, sweepDue, sweepLines, sweptExpiry,
} from "./eviction/sweep";
export {
  pendingReadsAt, PENDING_READS_MAX, PENDING_READS_AT, PENDING_READ_BYTES, PENDING_READ_REQUEST,
  PENDING_READ_LOCATION, PENDING_READ_VERSION, PENDING_READ_EXPIRY, PENDING_READ_LENGTH,
  PENDING_READ_KIND, PENDING_READ_BLOCKING, PENDING_READ_BASE_VERSION,
} from "./commands/pendingReads";
export {
  VERDICT_VALID, VERDICT_INVALID, VERDICT_PENDING, VERDICT_NONE,
} from "./memory/taggedValue";
export { TURN_NOW, TURN_HELD, TURN_LATER, setHeldKeys } from "./commands/tagCheck";
export { BODY_BYTES_MAX, LIST_HEADER_BYTES, listKeys } from "./commands/scan";
export { RENEWAL_MIN_BYTES } from "./memory/renewal";
export { digestsAt } from "./commands/walk";
export * from "./redis/outcome";
export * from "./redis/workspace";
export {
  WRITES, LOOKS_UP, GROWS, IS_INTERNAL, IS_BLIND, AS_GET, AS_SET, AS_DELETE, AS_TOUCH, AS_INCR,
  ROW_FLAGS, ROW_ARITY, ROW_KEYS, ROW_NAME, ROW_GROUP, ROW_SUMMARY, ROW_EXAMPLE, BLOCKS, OPENS_ONCE,
  KEY_AND_STORE, KEYS_AFTER_STREAMS,
} from "./redis/table";
export { REPLY_BYTES, REPLY_BYTES_ENOUGH } from "./redis/reply";
export { attachWorkspace } from "./redis/commandList";
export { runForwarded } from "./redis/commandBatch";
export {
  LISTED_ROW, LISTED_REQUESTS_END, LISTED_KEYS, LISTED_SLOT, LISTED_REPLY_AT, LISTED_REPLY_END,
  LISTED_HITS, LISTED_MISSES, LISTED_KEY_AT, LISTED_KEY_LENGTH, LISTED_FIRST_CALL, LISTED_CALLS,
  LISTED_PEER_REPLY_BYTES, PACKED_CALLS_AT, PACKED_PEER_ENDS_AT, PACKED_KEY_PEERS_AT,
  PACKED_REQUESTS_AT, PACKED_USES, PACKED_KEYS_IN_PARTS, PACKED_HEADER_BYTES, PACKED_CALL_LISTED_AT,
  PACKED_CALL_PEER, PACKED_CALL_AT, PACKED_CALL_END, PACKED_CALL_BYTES,
} from "./redis/forwardLayout";
export { packForwarded } from "./redis/forwardList";
export { skipArguments, serve, recover, recoverFrom } from "./redis/serve";
export {
  ARGUMENTS_CAPACITY, begin, join, expectKey, prefetchExpected, run, listUsedKeys,
  countKeysWithWrites,
} from "./redis/runner";
export { setEditLocks } from "./redis/editLocks";
export { serveForeignKey } from "./redis/foreignResponse";
export { serveForeignTree } from "./redis/elements";
export { receive, send } from "./redis/arenas";
export { endStoring } from "./redis/commit";
export {
  finishAll, pauseAll, redoCommit, releaseAll, takeStep, validateAll,
} from "./redis/arenaCommit";
export { setRecordLimits } from "./commands/streamedRecord";
export * from "./exec/attach";
export * from "./exec/backupCalls";
export { BATCH_SIZE } from "./exec/batch";
export { runCalls, endCalls } from "./exec/calls";
export {
  DIRECT_VALUE_AT, DIRECT_STORED, DIRECT_MISS, DIRECT_NEEDS_CLOCK, DIRECT_FALLBACK, getDirect,
  setDirect, mayHaveEvicted,
} from "./exec/directCalls";
export {
  execute, outboxEnd, pendingConnection, pendingArrival, pendingAt, pendingEnd, skipPending, DONE,
  MORE, WAIT,
} from "./exec/execute";
export { format } from "./exec/initArena";
export * from "./exec/gauges";
export { decidedDatabase, isHoldingUp, recoverLane, recoverOwnLane } from "./exec/laneRecovery";
export {
  RESIZE_PROGRESSED, RESIZE_STUCK, contiguousBytes, isResizing, resize, resizeStep, segmentsAtSize,
} from "./exec/resize";
export { needsShrink, shrink } from "./exec/shrink";
export { BATCH_SLOT_BYTES } from "./exec/slot";
export * from "./exec/split";
