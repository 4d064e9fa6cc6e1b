/**
 * The disk reads needed by the requests of one `execute`. The core never blocks: it lists the
 * reads, and the host consumes the list before it writes to the inbox again.
 *
 *   list   0 count u32 | 4 zero u32 | reads
 *   read   0 connection u32 | 4 request u32, in the inbox | 8 location u64 | 16 version u64
 *          24 expiry u64, Unix ms, 0 = never | 32 value length u32
 *          36 kind u8 | 37 blocking u8 | 38 zeros | 40 base version u64, that of the record
 *
 * For a GET the host sends the response. Its result is fixed by version and location when the GET
 * runs, regardless of later writes. Any other request that needs the value is blocking: it has not
 * run, `execute` returns WAIT, and it runs once the value is back in memory. Later requests wait
 * behind it, which preserves their order. Without a location even a GET is blocking, and the host
 * waits for the data log instead of reading.
 */
import { COUNTER_TIER_BLOCKED, COUNTER_TIER_READS, count } from "../base/counters";
import { L_PENDING_READS, laneAt } from "../base/layout";
import { itemBaseVersion, itemExpiryMs, itemKind, itemVersion } from "../memory/item";
import { itemLocation, stubLength } from "../memory/stub";
import { requestAt } from "./request";
import { ON_DISK, currentConnection } from "./response";

export const PENDING_READS_MAX: u32 = 17;
/** The list is full once its values total this many bytes. */
const VALUE_BYTES_MAX: u64 = 1 << 20;
export const PENDING_READS_AT: u32 = 8;
export const PENDING_READ_BYTES: u32 = 48;
export const PENDING_READ_REQUEST: u32 = 4;
export const PENDING_READ_LOCATION: u32 = 8;
export const PENDING_READ_VERSION: u32 = 16;
export const PENDING_READ_EXPIRY: u32 = 24;
export const PENDING_READ_LENGTH: u32 = 32;
export const PENDING_READ_KIND: u32 = 36;
export const PENDING_READ_BLOCKING: u32 = 37;
export const PENDING_READ_BASE_VERSION: u32 = 40;

let readCount: u32 = 0;
let readBytes: u64 = 0;

@inline
export function resetPendingReads(): void {
  if (readCount == 0) return;
  readCount = 0;
  readBytes = 0;
  store<u32>(laneAt, 0, L_PENDING_READS);
}

/** Whether the host must consume the list before more reads are added. */
@inline
export function pendingReadsFull(): bool {
  return readCount == PENDING_READS_MAX || readBytes >= VALUE_BYTES_MAX;
}

export function pendingReadsAt(): u32 {
  return laneAt + L_PENDING_READS;
}

/** Queues a read from which the host responds to the current request. */
export function queueRead(stub: u32): void {
  count(COUNTER_TIER_READS);
  append(stub, 0);
}

/** Defers the current request until the stub's value is back in memory. */
export function awaitValue(stub: u32): u32 {
  if (pendingReadsFull()) return ON_DISK;
  count(COUNTER_TIER_BLOCKED);
  append(stub, 1);
  return ON_DISK;
}

function append(stub: u32, blocking: u32): void {
  const at = laneAt + L_PENDING_READS + PENDING_READS_AT + readCount * PENDING_READ_BYTES;
  store<u32>(at, currentConnection);
  store<u32>(at, requestAt, PENDING_READ_REQUEST);
  store<u64>(at, itemLocation(stub), PENDING_READ_LOCATION);
  store<u64>(at, itemVersion(stub), PENDING_READ_VERSION);
  store<u64>(at, itemBaseVersion(stub), PENDING_READ_BASE_VERSION);
  store<u64>(at, itemExpiryMs(stub), PENDING_READ_EXPIRY);
  store<u32>(at, stubLength(stub), PENDING_READ_LENGTH);
  readBytes += stubLength(stub);
  store<u32>(at, itemKind(stub) | (blocking << 8), PENDING_READ_KIND);
  store<u32>(laneAt, ++readCount, L_PENDING_READS);
}
