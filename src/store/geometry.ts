/**
 * Computes the memory layout of an arena: the item store, each lane's inbox, outbox and feed, and
 * the core's control area. All of it must fit in one WebAssembly memory.
 */
import { DATABASES } from '../base/databases.js';
import { InputError } from '../base/errors.js';
import {
  DEFAULT_MAX_VALUE_BYTES,
  largeStagingBytes as largeStagingBytesFor,
  maxFrameBytes as maxFrameBytesFor,
  WORKSPACE_BYTES,
} from '../base/frameLimit.js';
import { formatSize, KIB, MIB } from '../base/sizes.js';
import { SLOTS } from '../base/slot.js';
import { PAGE_BYTES, PAGES_MAX } from './wasm.js';

/** Larger values would leave no space for anything else in the largest arena. */
export const MAX_VALUE_BYTES_MAX = 1024 * MIB;

/** Maximum number of threads per arena. */
export const LANES_MAX = 64;

/** Segment sizes are powers of two within these bounds. */
export const SEGMENT_BYTES_MIN = 4 * KIB;
export const SEGMENT_BYTES_MAX = 64 * MIB;

const FEED_BYTES_MIN = 4 * KIB;

const FEED_BYTES_MAX = 1024 * MIB;

/** Inbox space for batching frames, in addition to the largest frame. */
export const BATCH_BYTES = MIB;

/** Space for the last frame's descriptor. */
const INBOX_SLACK_BYTES = 64;

/** Space for headers and one scan page after the largest value. */
const OUTBOX_SLACK_BYTES = 256 * KIB;

/** The header and the static data, apart from the header's share of the store. */
const STATIC_BYTES = 128 * KIB;
/** Spare space after the buffers. The ring of sampled requests is at its end. */
const CONTROL_BYTES = 192 * KIB;

/** A lane's block and the version floors, which stay in front when the store moves behind. */
const LANE_BYTES = 8 * KIB;
const FLOORS_BYTES = 32 * KIB;
/** For aligning the segments of such a store, and for the prefetches that read past its end. */
const SPARE_PAGES = 2;

/** One eviction watermark per slot; allocated only if feeds are enabled. */
const EVICTION_WATERMARK_BYTES = 8 * SLOTS;

/** See `assembly/commands/walk.ts`; allocated only if feeds are enabled. */
export const DIGEST_LEAVES = 2 ** 16;
export const DIGEST_WORDS = 4;
const DIGESTS_BYTES = 4 * DIGEST_WORDS * DIGEST_LEAVES;

/** See `assembly/table/keyCounts.ts`. */
const SLOT_KEYS_BYTES = 4 * DATABASES * SLOTS;

/** See `assembly/table/events.ts`. Each range has a u64 for keys, and one for hash fields. */
export const EXPIRY_RANGES = 2 ** 15;

/** The read notices of one lane; allocated only if feeds are enabled. */
export const NOTICE_BUFFER_BYTES = 128 * KIB;

/** Every region of an arena is aligned to a cache line. */
const CACHE_LINE_BYTES = 64;

/** Sizes that do not depend on `memoryBytes`. */
interface BufferSizes {
  /** The limits of clients. */
  readonly maxValueBytes: number;
  readonly maxFrameBytes: number;
  /** The limit of logs, peers and backups, for which the buffers have room. */
  readonly maxStoredBytes: number;
  readonly inboxBytes: number;
  readonly outboxBytes: number;
  readonly feedBytes: number;
  readonly feedWindowBytes: number;
  readonly largeStagingBytes: number;
  /** Total size of everything outside the store. */
  readonly overheadBytes: number;
}

/** Sizes of an arena's regions. */
export interface ArenaGeometry extends Omit<BufferSizes, 'overheadBytes'> {
  readonly lanes: number;
  /** The size at the arena's creation, and the largest that it can be given. */
  readonly storeBytes: number;
  readonly maxStoreBytes: number;
  readonly keysOnlyFeeds: boolean;
  /** 0 lets the core choose. */
  readonly segmentBytes: number;
  readonly pages: number;
  /** The pages up to the end of the control area. If the arena can grow, its store follows them. */
  readonly frontPages: number;
}

export interface GeometryOptions {
  /** Memory for items and their index. Lane buffers are allocated in addition. */
  readonly memoryBytes: number;
  /** Reserves addresses for growing to this size, as far as one arena can. */
  readonly maxMemoryBytes?: number | undefined;
  /** Maximum number of threads using the arena concurrently. */
  readonly lanes: number;
  /** Maximum value size. Default 16 MiB. */
  readonly maxValueBytes?: number | undefined;
  /** Maximum size of a merged or restored value. By default and at least `maxValueBytes`. */
  readonly maxStoredBytes?: number | undefined;
  /** Chosen by the core by default. */
  readonly segmentBytes?: number | undefined;
  /**
   * Size of each lane's change feed ring, rounded up to a power of two. The default, 0, disables
   * feeds. While publishing is on, items larger than half the ring are rejected.
   */
  readonly feedBytes?: number | undefined;
  /** The front of each ring, which is all that records of at most half this size touch. */
  readonly feedWindowBytes?: number | undefined;
  /** Records omit values, so the rings can be small, but only `watch` can consume them. */
  readonly keysOnlyFeeds?: boolean | undefined;
  /** Counts the keys of each slot, for `Lane.countKeys`. Only with feeds. */
  readonly countsSlots?: boolean | undefined;
  /** Whether keyspace events can be turned on. */
  readonly hasEvents?: boolean | undefined;
}

function alignUp(bytes: number): number {
  return Math.ceil(bytes / CACHE_LINE_BYTES) * CACHE_LINE_BYTES;
}

export function storeBytesOf(memoryBytes: number): number {
  return Math.floor(memoryBytes / CACHE_LINE_BYTES) * CACHE_LINE_BYTES;
}

/** Rounds a feed size up to a power of two of at least `FEED_BYTES_MIN`; 0 stays 0. */
function ringBytes(bytes: number): number {
  return bytes > 0 ? 2 ** Math.ceil(Math.log2(Math.max(bytes, FEED_BYTES_MIN))) : bytes;
}

export function checkInteger(name: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  throw new InputError(`${name} must be an integer from ${min} to ${max}, got ${value}`);
}

function checkSegmentBytes(bytes: number): void {
  checkInteger('a segment', bytes, SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
  if (Number.isInteger(Math.log2(bytes))) return;
  throw new InputError(`the segment size must be a power of two, got ${bytes}`);
}

function computeBufferSizes({ lanes, ...options }: GeometryOptions): BufferSizes {
  const maxValueBytes = options.maxValueBytes ?? DEFAULT_MAX_VALUE_BYTES;
  const feedBytes = ringBytes(options.feedBytes ?? 0);
  const segmentBytes = options.segmentBytes ?? 0;
  checkInteger('the number of lanes', lanes, 1, LANES_MAX);
  checkInteger('the maximum value size', maxValueBytes, 1, MAX_VALUE_BYTES_MAX);
  checkInteger('the feed size', feedBytes, 0, FEED_BYTES_MAX);
  checkInteger('the memory size', options.memoryBytes, 1, Number.MAX_SAFE_INTEGER);
  if (segmentBytes !== 0) checkSegmentBytes(segmentBytes);
  const maxFrameBytes = maxFrameBytesFor(maxValueBytes);
  const maxStoredBytes = Math.max(maxValueBytes, options.maxStoredBytes ?? 0);
  const feedWindowBytes = Math.min(feedBytes, ringBytes(options.feedWindowBytes ?? feedBytes));
  const inboxBytes = alignUp(BATCH_BYTES + maxFrameBytesFor(maxStoredBytes) + INBOX_SLACK_BYTES);
  const outboxBytes = alignUp(BATCH_BYTES + maxStoredBytes + OUTBOX_SLACK_BYTES);
  const bufferBytes = lanes * (inboxBytes + outboxBytes + feedBytes);
  const sharedPeerBytes = EVICTION_WATERMARK_BYTES + DIGESTS_BYTES;
  const peerBytes = feedBytes > 0 ? sharedPeerBytes + lanes * NOTICE_BUFFER_BYTES : 0;
  const largeStagingBytes = largeStagingBytesFor(maxValueBytes);
  const engineBytes = STATIC_BYTES + lanes * WORKSPACE_BYTES + largeStagingBytes;
  const slotBytes = options.countsSlots ? SLOT_KEYS_BYTES : 0;
  const dueBytes = options.hasEvents ? 2 * 8 * EXPIRY_RANGES : 0;
  const overheadBytes =
    bufferBytes + peerBytes + slotBytes + dueBytes + engineBytes + CONTROL_BYTES;
  const buffers = { inboxBytes, outboxBytes, feedBytes, feedWindowBytes, largeStagingBytes };
  return { maxValueBytes, maxFrameBytes, maxStoredBytes, ...buffers, overheadBytes };
}

/** The workspaces and the large staging area come last, before the control area. */
export function workspacesAt({ frontPages, lanes, largeStagingBytes }: ArenaGeometry): number {
  return frontPages * PAGE_BYTES - CONTROL_BYTES - largeStagingBytes - lanes * WORKSPACE_BYTES;
}

/**
 * The most memory available to items in one arena, after lane buffers. Throws `InputError` if the
 * buffers leave none.
 */
export function maxStoreBytes(options: GeometryOptions): number {
  const availableBytes = PAGES_MAX * PAGE_BYTES - computeBufferSizes(options).overheadBytes;
  if (availableBytes > 0) return Math.floor(availableBytes / CACHE_LINE_BYTES) * CACHE_LINE_BYTES;
  throw new InputError(
    `the buffers of ${options.lanes} lanes leave no memory for items in an arena; use fewer ` +
      'lanes or a smaller maximum value size',
  );
}

/**
 * Computes the layout for `memoryBytes` of item memory plus lane buffers. Throws `InputError`,
 * naming the maximum, if it does not fit in one WebAssembly memory.
 */
export function computeGeometry(options: GeometryOptions): ArenaGeometry {
  const { overheadBytes, ...buffers } = computeBufferSizes(options);
  const storeBytes = storeBytesOf(options.memoryBytes);
  const pages = Math.ceil((storeBytes + overheadBytes) / PAGE_BYTES);
  if (pages > PAGES_MAX) throwTooLarge(options);
  const { lanes, keysOnlyFeeds = false, segmentBytes = 0 } = options;
  const common = { ...buffers, lanes, storeBytes, keysOnlyFeeds, segmentBytes };
  const frontPages = Math.ceil((overheadBytes + lanes * LANE_BYTES + FLOORS_BYTES) / PAGE_BYTES);
  const wantedPages = Math.ceil((options.maxMemoryBytes ?? 0) / PAGE_BYTES);
  const storePages = Math.min(wantedPages, PAGES_MAX - frontPages - SPARE_PAGES);
  const maxStoreBytes = storePages * PAGE_BYTES;
  if (maxStoreBytes <= storeBytes)
    return { ...common, maxStoreBytes: storeBytes, pages, frontPages: pages };
  return { ...common, maxStoreBytes, pages: frontPages + storePages + SPARE_PAGES, frontPages };
}

function throwTooLarge(options: GeometryOptions): never {
  const maxMib = Math.floor(maxStoreBytes(options) / MIB);
  throw new InputError(
    `memory ${formatSize(options.memoryBytes)} does not fit in one arena: at most ${maxMib}mb is ` +
      `available after the buffers of ${options.lanes} lanes`,
  );
}
