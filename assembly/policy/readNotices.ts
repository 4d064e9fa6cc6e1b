/**
 * Lists the keys whose reads the other owners must learn of, or they would evict them as unread.
 * Each lane has a buffer after the eviction watermarks, which the host empties. No thread waits: a
 * notice that does not fit is dropped.
 *
 *   buffer   0 bytes of notices u32; NOTICE_BUFFER_BYTES while the host copies them | 4 notices
 *   notice   as in a page of `scan.ts`: key length u16 | key | version u64 | usage u32
 *
 * A hit is reported if it changes the item's policy state, which most hits do not. LRU and LFU send
 * at most eight for each new key, because their states also change in a cache that evicts nothing.
 * A notice carries the item's usage, and the receiver raises its own to that. To count it as a hit
 * would add up the notices of several owners.
 */
import { copyBytes } from "../base/bytes";
import { COUNTER_EVICTED_POLICY, countTotal } from "../base/counters";
import {
  DIGEST_BYTES, DIGEST_LEAVES, FEED_PEERS, H_FEED_CONSUMERS, H_WATERMARKS_AT, lane, policy,
} from "../base/layout";
import { POLICY_FIFO } from "../base/policyKind";
import { itemKeyAt, itemKeyLength, itemVersion } from "../memory/item";
import { countResident } from "../memory/stub";
import { WATERMARK_SLOTS } from "../table/evictionWatermark";

/** Holds the longest key. */
export const NOTICE_BUFFER_BYTES: u32 = 128 << 10;
const NOTICES_AT: u32 = 4;
const NOTICE_OVERHEAD: u32 = 14;
/**
 * One hit in this many is reported even if it changes nothing, so that a lost notice cannot cost a
 * very hot key its copies. A prime, so that a loop over some keys does not always pick the same.
 */
const SAMPLE_INTERVAL: u32 = 251;
const CREDIT_PER_NEW_KEY: u64 = 8;

/** This lane's buffer; 0 while there is no peer to notify. */
export let noticeBuffer: u32 = 0;
let hitsUntilSample: u32 = 1;
/** See `takeCredit`. */
let credit: u64 = 0;
let creditedKeys: u64 = 0;

export function noticeBufferAt(n: u32): u32 {
  return load<u32>(H_WATERMARKS_AT) + (WATERMARK_SLOTS << 3) + DIGEST_LEAVES * DIGEST_BYTES
    + n * NOTICE_BUFFER_BYTES;
}

/** Called before each batch. */
@inline
export function refreshNoticeBuffer(): void {
  const hasPeers = (atomic.load<u32>(H_FEED_CONSUMERS) & FEED_PEERS) != 0;
  noticeBuffer = hasPeers && policy != POLICY_FIFO ? noticeBufferAt(lane) : 0;
}

/** Counts a hit, and returns whether it is one of the sample. */
@inline
export function isSampledHit(): bool {
  if (--hitsUntilSample != 0) return false;
  endSampleInterval();
  return true;
}

function endSampleInterval(): void {
  hitsUntilSample = SAMPLE_INTERVAL;
  const resident = countResident();
  const keys = resident + countTotal(COUNTER_EVICTED_POLICY);
  const newKeys = keys - min<u64>(keys, creditedKeys);
  credit = min<u64>(credit + newKeys * CREDIT_PER_NEW_KEY, resident);
  creditedKeys = keys;
}

/**
 * For policies whose states age with the requests, and so keep changing in a cache that evicts
 * nothing: limits their notices to a multiple of the keys that have been added.
 */
export function takeCredit(): bool {
  if (credit == 0) return false;
  credit--;
  return true;
}

export function addNotice(item: u32, usage: u32): void {
  const used = atomic.load<u32>(noticeBuffer);
  const length = itemKeyLength(item);
  const end = used + NOTICE_OVERHEAD + length;
  if (NOTICES_AT + end > NOTICE_BUFFER_BYTES) return;
  const at = noticeBuffer + NOTICES_AT + used;
  store<u16>(at, u16(length));
  copyBytes(at + 2, itemKeyAt(item), length);
  store<u64>(at + length, itemVersion(item), 2);
  store<u32>(at + length, usage, 10);
  // Fails if the host has taken the earlier notices meanwhile.
  atomic.cmpxchg<u32>(noticeBuffer, used, end);
}
