/**
 * Executes the requests of one event-loop tick, in batches of up to 64.
 *
 * Executed one by one, each request would stall on two cache misses: its bucket and its item. A
 * batch overlaps these misses by running in five passes:
 *   1. decode the requests and hash their keys
 *   2. prefetch each bucket, using only loads so that all are in flight at once
 *   3. find each key's candidate entry; without one, repeat 2 and 3 for the overflow bucket
 *   4. prefetch each candidate item, or the policy's data for a key without a candidate
 *   5. run each request, looking its key up again, starting at the candidate; common requests
 *      take the fast path (`fastPath.ts`)
 * Hashing between the loads of pass 2 would fill the CPU's reorder buffer and cancel the gain.
 *
 * The thread pins the epoch (`epoch.ts`) anew for each batch and unpins before returning. A request
 * that finds no memory is deferred to the next call, along with the rest of its frame.
 */
import { COUNTER_BUSY, COUNTER_UNKNOWN, count } from "../base/counters";
import {
  FRAME_ARRIVAL, FRAME_HEADER_BYTES, FRAME_PERMISSIONS, frameEnd, hasRecords,
} from "../base/frame";
import { alignUp, inboxAt_ } from "../base/layout";
import { refreshReadOnlyStatus } from "../base/readOnly";
import {
  BUSY_AFTER_MS, CLOSE_MALFORMED, FLAG_IF_ABSENT, FLAG_INSPECT, FLAG_RETURN_OLD, OP_CLEAR, OP_GET,
  OP_MERGE, OP_SCAN, OP_SET, STATUS_BAD_REQUEST, STATUS_BUSY, STATUS_NOT_FOUND, STATUS_OK,
  STATUS_VERSION_MISMATCH, TYPE_MASK,
} from "../base/wire";
import { chargeBudget, isBudgetSpent, resetBudget } from "../base/workBudget";
import { sealFull } from "../memory/allocator";
import { pin, safeEpoch, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { blockedEpoch, clearBlockedEpoch } from "../memory/pendingItem";
import { followQuotas } from "../memory/quota";
import { freeRemovedTrees, hasRemovedTrees } from "../memory/removedTrees";
import { growFreeReserve } from "../memory/segment";
import { nowMs, readClearVersion, setClock } from "../memory/version";
import { readFeedConsumers } from "../table/feed";
import { isLocking } from "../table/keyLocks";
import { setLookupHint } from "../table/table";
import { beginBatch, endBatch } from "../policy/policy";
import { cleanIncrementally, cleanOnDemand } from "../eviction/cleaner";
import { clearQuotaSweepPause, isQuotaSweepPaused } from "../eviction/sweep";
import { dispatch, reject, waitedMs } from "../commands/dispatch";
import { isSummarized, summarize, summarizeMiss } from "../commands/messageSummary";
import { pendingReadsFull, resetPendingReads } from "../commands/pendingReads";
import {
  flags, keyAt, keyLength, kind, opcodeAt, readRequest, requestSize,
} from "../commands/request";
import {
  DONE as COMMAND_DONE, HELD, LOCKED, ON_DISK, UNFINISHED, closeMessage, currentMessage, openOutbox,
  outboxFull, requestClose, respondTo, setConnection, takeStatus,
} from "../commands/response";
import { readRecord } from "../commands/streamedRecord";
import { TURN_HELD, TURN_LATER, heldKeys, mayBeHeld, takeTurn } from "../commands/tagCheck";
import {
  BATCH_SIZE, decodeInto, decodeRecordInto, hashBatch, isMalformed, isRecord, prefetchBatch, slotAt,
  slotIndex,
} from "./batch";
import { runFastGets, runFastRecords, runFastSets } from "./fastPath";
import {
  BATCH_SLOT_BYTES, SLOT_ENTRY, SLOT_FAST_OPCODE, SLOT_FRAME, SLOT_HASH, freeEntryOf,
} from "./slot";

export const DONE: u32 = 0;
export const MORE: u32 = 1;
export const WAIT: u32 = 2;

/** The current frame (0 = none) and its next request. */
let frameAt: u32 = 0;
let cursor: u32 = 0;
/** Whether the last batch stopped at a deferred request rather than at a limit. */
let deferred: bool = false;
/** Whether that request is waiting for a disk read or a lock, rather than for memory. */
let mustWait: bool = false;
/** Whether it stopped at a request that has taken a step, and so has used memory. */
let isUnfinished: bool = false;
/** The epoch that blocked the last `execute` (0 = none), and the time of that call. */
let waitEpoch: u64 = 0;
let waitMs: u64 = 0;
/** Unix ms since which requests have been stalled; 0 after any request but a read completes. */
let stalledSinceMs: u64 = 0;
let responsesEnd: u32 = 0;

/**
 * Runs the requests in the inbox up to `inboxEnd`, at host time `now` (Unix ms). Returns:
 * - DONE when all have run;
 * - MORE when the outbox is full or the work budget is spent: drain the outbox and call again;
 * - WAIT when other threads pin the needed memory, a feed consumer is behind, a value must be
 *   read from disk, or another lane has locked a key or closed the gate: call again later.
 *
 * The disk reads needed are listed at `pendingReadsAt`.
 */
export function execute(inboxEnd: u32, now: f64): u32 {
  // After a trap in a commit, this lane would pass its own locks.
  if (isLocking) unreachable();
  setClock(u64(now));
  openOutbox();
  resetPendingReads();
  resetBudget();
  if (isStillBlocked()) {
    responsesEnd = closeMessage();
    return WAIT;
  }
  pin();
  const result = runBatches(inboxEnd);
  unpin();
  responsesEnd = closeMessage();
  return result;
}

/**
 * Whether the memory that the last call waited for is certainly still pinned. Hosts retry
 * immediately, so this skips decoding until the safe epoch or the millisecond changes.
 */
@inline
function isStillBlocked(): bool {
  return waitEpoch != 0 && nowMs == waitMs && safeEpoch() == waitEpoch && !hasRemovedTrees();
}

/** Ends the call because other threads pin the needed memory. */
function waitForEpoch(): u32 {
  if (blockedEpoch != waitEpoch) growFreeReserve();
  waitEpoch = blockedEpoch;
  waitMs = nowMs;
  return WAIT;
}

/** Ends the call before the first request of the decoded batch. */
function waitAtGate(): u32 {
  frameAt = load<u32>(slotAt(0), SLOT_FRAME);
  cursor = load<u32>(slotAt(0));
  return WAIT;
}

function runBatches(inboxEnd: u32): u32 {
  let tries: u32 = 0;
  while (true) {
    readClearVersion();
    readFeedConsumers();
    refreshReadOnlyStatus();
    followQuotas();
    clearBlockedEpoch();
    clearQuotaSweepPause();
    beginBatch();
    const n = decodeBatch(inboxEnd);
    if (n == 0) {
      frameAt = 0;
      return DONE;
    }
    if (isGateClosed()) return waitAtGate();
    hashBatch(n);
    prefetchBatch(n);
    const ran = runBatch(n);
    endBatch(ran);
    chargeBudget(ran);
    pin();
    if (ran == n) {
      tries = 0;
      cleanIncrementally();
      sealFull();
      continue;
    }
    if (isUnfinished) cleanIncrementally();
    if (!deferred) return MORE;
    if (mustWait) return WAIT;
    // Cleaning would not help. After MORE the host lets other connections overtake this write.
    if (isQuotaSweepPaused) return ran + 1 < n ? MORE : WAIT;
    if (freeRemovedTrees()) return MORE;
    if (blockedEpoch != 0 && safeEpoch() == blockedEpoch) return waitForEpoch();
    if (ran > 0) tries = 0;
    if (++tries > 4 || !cleanOnDemand()) return WAIT;
  }
}

/** Pass 1: decodes up to 64 requests from the cursor on; returns their number. */
function decodeBatch(inboxEnd: u32): u32 {
  let frame = frameAt;
  let at = frame == 0 ? inboxAt_ : cursor;
  let end = frame == 0 ? at : frameEnd(frame);
  let slot = slotAt(0);
  const full = slotAt(BATCH_SIZE);
  while (slot != full) {
    if (at == end) {
      frame = alignUp(at, 8);
      if (frame >= inboxEnd) break;
      at = frame + FRAME_HEADER_BYTES;
      end = frameEnd(frame);
      continue;
    }
    at = hasRecords(frame)
      ? decodeRecordInto(slot, frame, at, end)
      : decodeInto(slot, frame, at, end);
    slot += BATCH_SLOT_BYTES;
  }
  return slotIndex(slot);
}

/** Pass 5: runs the batch until a request must wait; returns how many ran. */
function runBatch(n: u32): u32 {
  const end = slotAt(n);
  let slot = slotAt(0);
  deferred = mustWait = isUnfinished = false;
  while (slot != end) {
    if (outboxFull() || pendingReadsFull() || isBudgetSpent()) break;
    const isBehind = heldKeys != 0 && mayBeBehindHeld(slot);
    const next = isBehind ? slot : runFastPath(slot, heldKeys == 0 ? end : slot + BATCH_SLOT_BYTES);
    if (next != slot) slot = next;
    else if (isBehind ? runInTurn(slot) : runSlot(slot)) slot += BATCH_SLOT_BYTES;
    else break;
  }
  const last = slot == end ? slot - BATCH_SLOT_BYTES : slot;
  frameAt = load<u32>(last, SLOT_FRAME);
  cursor = load<u32>(last);
  if (slot == end) cursor = isMalformed(last) ? frameEnd(frameAt) : cursor + requestSize(cursor);
  return slotIndex(slot);
}

/** Runs consecutive fast-path requests of one command from `slot` on; returns the next slot. */
@inline
function runFastPath(slot: u32, end: u32): u32 {
  const op = u32(load<u8>(slot, SLOT_FAST_OPCODE));
  if (op == OP_GET) return runFastGets(slot, end);
  const next = op == OP_SET ? runFastSets(slot, end)
    : op == OP_MERGE ? runFastRecords(slot, end) : slot;
  if (next != slot) stalledSinceMs = 0;
  return next;
}

/** Whether the request may have to follow one that the host holds (`tagCheck.ts`). */
function mayBeBehindHeld(slot: u32): bool {
  if (isMalformed(slot) || isRecord(slot)) return false;
  const op = opcodeAt(load<u32>(slot));
  return op == OP_SCAN || op == OP_CLEAR || mayBeHeld(load<u64>(slot, SLOT_HASH));
}

/** Like `runSlot`, if the host lets the request run. */
function runInTurn(slot: u32): bool {
  const frame = load<u32>(slot, SLOT_FRAME);
  const turn = takeTurn(load<u32>(frame), load<u32>(slot), load<u32>(frame, FRAME_ARRIVAL));
  if (turn != TURN_LATER) return turn == TURN_HELD || runSlot(slot);
  deferred = mustWait = true;
  return false;
}

/** Runs one request; false when it was deferred or is unfinished. */
function runSlot(slot: u32): bool {
  const at = load<u32>(slot);
  const frame = load<u32>(slot, SLOT_FRAME);
  setConnection(load<u32>(frame));
  if (isMalformed(slot)) {
    rejectMalformed(at, frameEnd(frame) - at);
    return true;
  }
  let op = OP_MERGE;
  if (isRecord(slot)) {
    const status = readRecord(at);
    if (status != STATUS_OK) return reject(op, status) == COMMAND_DONE;
  } else {
    readRequest(at);
    op = opcodeAt(at);
  }
  setLookupHint(load<u32>(slot, SLOT_ENTRY), freeEntryOf(slot));
  const arrivalMs = load<u32>(frame, FRAME_ARRIVAL);
  takeStatus();
  const outcome = dispatch(
    op, load<u64>(slot, SLOT_HASH), load<u32>(frame, FRAME_PERMISSIONS), arrivalMs,
  );
  if (outcome == COMMAND_DONE) {
    if (op != OP_GET) stalledSinceMs = 0;
    if (isSummarized(op)) summarizeSlot(op, requestSize(at));
    return true;
  }
  if (outcome == HELD) return true;
  if (outcome == UNFINISHED) {
    stalledSinceMs = 0;
    isUnfinished = true;
    return false;
  }
  // Like the gate, a lock never makes a request fail: the node's own reads do not expect that.
  if (outcome == LOCKED || !isStalledTooLong(arrivalMs)) {
    deferred = true;
    mustWait = outcome == ON_DISK || outcome == LOCKED;
    return false;
  }
  count(COUNTER_BUSY);
  reject(op, STATUS_BUSY);
  return true;
}

/** Adds the request that `dispatch` has just run to the summary, if it belongs there. */
@inline
function summarizeSlot(op: u32, size: u32): void {
  const status = takeStatus();
  // A client creates the token of a tag with both flags.
  const mayCreateTag = (~flags & (FLAG_IF_ABSENT | FLAG_RETURN_OLD)) == 0;
  if (status > STATUS_VERSION_MISMATCH || (kind() & TYPE_MASK) != 0 || mayCreateTag) return;
  if (op == OP_GET && (flags & FLAG_INSPECT) != 0) return;
  summarize(currentMessage, op, size, keyAt, keyLength);
  if (op == OP_GET && status == STATUS_NOT_FOUND) summarizeMiss(currentMessage);
}

/** Whether a deferred request should get BUSY. Only time spent stalled counts, not queueing. */
function isStalledTooLong(arrivalMs: u32): bool {
  if (stalledSinceMs == 0) stalledSinceMs = nowMs;
  const waited = min(waitedMs(arrivalMs), waitedMs(u32(stalledSinceMs)));
  return waited > i32(BUSY_AFTER_MS);
}

/** Rejects a malformed request and closes the connection, since the framing is lost. */
function rejectMalformed(at: u32, remaining: u32): void {
  count(COUNTER_UNKNOWN);
  if (remaining >= 8) respondTo(load<u32>(at, 4), 0, STATUS_BAD_REQUEST, 0, 0, 0);
  requestClose(CLOSE_MALFORMED);
}

/** The end of the responses written by the last `execute`. */
export function outboxEnd(): u32 {
  return responsesEnd;
}

/** The connection of the unfinished frame after MORE or WAIT, or 0. */
export function pendingConnection(): u32 {
  return frameAt == 0 ? 0 : load<u32>(frameAt);
}

/** The arrival time of that frame: the low 32 bits of Unix ms. */
export function pendingArrival(): u32 {
  return frameAt == 0 ? 0 : load<u32>(frameAt, FRAME_ARRIVAL);
}

export function pendingAt(): u32 {
  return cursor;
}

export function pendingEnd(): u32 {
  return frameAt == 0 ? cursor : frameEnd(frameAt);
}

/** Skips the rest of the unfinished frame, which the host has copied out. */
export function skipPending(): void {
  if (frameAt != 0) cursor = frameEnd(frameAt);
  waitEpoch = 0;
}

/** Discards the state left by the lane's previous thread. */
export function resetExecution(): void {
  frameAt = 0;
  cursor = 0;
  waitEpoch = 0;
  stalledSinceMs = 0;
}
