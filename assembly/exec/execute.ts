/**
 * Execution: the requests of one turn of the host's event loop, in groups of up to 64.
 *
 * Taken one by one, each request waits for memory twice, once for its bucket and once for
 * its item, and nothing is done meanwhile. So a group goes through five passes:
 *   1. decode: find the requests and hash their keys
 *   2. touch each bucket: nothing but loads, so that the processor has them all under way at once
 *   3. look for each key's candidate entry in its bucket, now near; where a bucket had none,
 *      passes 2 and 3 again for its overflow bucket, and so on
 *   4. touch each candidate item, again nothing but loads; for a key that has none, the ghost
 *   5. run each request, looking its key up again, first where its candidate was; plain ones by
 *      the short way of `verbs/plain.ts`
 * Hashing between the loads of pass 2 would fill the processor's window and lose the gain.
 *
 * A thread is announced (`epoch.ts`) only inside `execute`, anew for each group. What a group
 * cannot do for want of memory it leaves for the next call, and the frame behind it waits.
 */
import { COUNTER_BUSY, COUNTER_DEFERRED, COUNTER_UNKNOWN, count } from "../base/counters";
import { beginEffort, isSpent, spend } from "../base/effort";
import { FRAME_ARRIVAL, FRAME_GRANTS, FRAME_HEADER_BYTES, frameEnd } from "../base/frame";
import { alignUp, inboxAt_ } from "../base/layout";
import { readRefusal } from "../base/refusal";
import {
  BUSY_AFTER_MS, CLOSE_MALFORMED, OP_GET, OP_SET, STATUS_BAD_REQUEST, STATUS_BUSY,
} from "../base/wire";
import { sealFull } from "../memory/allocator";
import { draftHeldAt, forgetHeld } from "../memory/draft";
import { pin, safeBefore, unpin } from "../memory/epoch";
import { keepMoreFree } from "../memory/segment";
import { nowMs, readClearVersion, setClock } from "../memory/version";
import { readFeeding } from "../table/feed";
import { seeAt } from "../table/table";
import { beginGroup, endGroup } from "../policy/policy";
import { restock, tend } from "../eviction/cleaner";
import {
  answerMalformed, answerTo, askToClose, closeMessage, openOutbox, outboxFull,
} from "../commands/answer";
import { DONE as VERB_DONE, ON_DISK } from "../commands/outcome";
import { opcodeAt, readRequest, requestSize } from "../commands/request";
import { refuse, run, waitedMs } from "../commands/run";
import { beginWants, wantsFull } from "../commands/wants";
import {
  GROUP, decodeInto, hashGroup, isMalformed, slotAt, slotsBefore, touchGroup,
} from "./group";
import { getPlainly, setPlainly } from "./plain";
import { GROUP_SLOT_BYTES, SLOT_ENTRY, SLOT_FRAME, SLOT_HASH, SLOT_PLAIN, freeFor } from "./slot";

export const DONE: u32 = 0;
export const MORE: u32 = 1;
export const WAIT: u32 = 2;

/** The frame in work, 0 = none, and the next of its requests. */
let frameAt: u32 = 0;
let cursor: u32 = 0;
/** Whether the last group stopped at a deferred request rather than because there is enough. */
let deferred: bool = false;
/** Whether that request waits for a value from the disk. */
let onDisk: bool = false;
/** What held the memory that the last `execute` waited for, 0 = nothing did; and its clock. */
let heldAt: u64 = 0;
let heldMs: u64 = 0;
/** Since when requests can't run, 0 = the last that could have been hindered was not; Unix ms. */
let stuckMs: u64 = 0;
/** Where the answers end. */
let answersEnd: u32 = 0;

/**
 * Runs what is in the inbox up to `inboxEnd`, at the host's clock `now` (Unix ms). Returns DONE;
 * MORE when the outbox is full or the call has done enough (`effort.ts`), to be called again once
 * the outbox is drained; or WAIT when memory is held by other threads, the feed's consumer is
 * behind or a value has to come from the disk, to be called again in a later turn. What is wanted
 * from the disk is in the list of `wants.ts`.
 */
export function execute(inboxEnd: u32, now: f64): u32 {
  setClock(u64(now));
  openOutbox();
  beginWants();
  beginEffort();
  if (isStillHeld()) {
    answersEnd = closeMessage();
    return WAIT;
  }
  pin();
  const result = runGroups(inboxEnd);
  unpin();
  answersEnd = closeMessage();
  return result;
}

/**
 * Whether what the last call waited for is certainly not there yet. Hosts ask again at once, and
 * are told so without a look at the requests, as long as no epoch has passed and for a millisecond
 * at the most.
 */
@inline
function isStillHeld(): bool {
  return heldAt != 0 && nowMs == heldMs && safeBefore() == heldAt;
}

/** Notes that the call ends because other threads hold memory. */
function waitHeld(): u32 {
  if (draftHeldAt != heldAt) keepMoreFree();
  heldAt = draftHeldAt;
  heldMs = nowMs;
  return WAIT;
}

function runGroups(inboxEnd: u32): u32 {
  let tries: u32 = 0;
  while (true) {
    readClearVersion();
    readFeeding();
    readRefusal();
    forgetHeld();
    beginGroup();
    const n = decodeGroup(inboxEnd);
    if (n == 0) {
      frameAt = 0;
      return DONE;
    }
    hashGroup(n);
    touchGroup(n);
    const ran = runGroup(n);
    endGroup(ran);
    spend(ran);
    pin();
    if (ran == n) {
      tries = 0;
      tend();
      sealFull();
      continue;
    }
    if (!deferred) return MORE;
    if (onDisk) return WAIT;
    if (draftHeldAt != 0 && safeBefore() == draftHeldAt) return waitHeld();
    if (ran > 0) tries = 0;
    if (++tries > 4 || !restock()) return WAIT;
  }
}

/** Pass 1: finds up to 64 requests from the cursor on; returns how many. */
function decodeGroup(inboxEnd: u32): u32 {
  let frame = frameAt;
  let at = frame == 0 ? inboxAt_ : cursor;
  let end = frame == 0 ? at : frameEnd(frame);
  let slot = slotAt(0);
  const full = slotAt(GROUP);
  while (slot != full) {
    if (at == end) {
      frame = alignUp(at, 8);
      if (frame >= inboxEnd) break;
      at = frame + FRAME_HEADER_BYTES;
      end = frameEnd(frame);
      continue;
    }
    at = decodeInto(slot, frame, at, end);
    slot += GROUP_SLOT_BYTES;
  }
  return slotsBefore(slot);
}

/** Pass 5: runs the group until a request has to wait; returns how many ran. */
function runGroup(n: u32): u32 {
  const end = slotAt(n);
  let slot = slotAt(0);
  deferred = onDisk = false;
  while (slot != end) {
    if (outboxFull() || wantsFull() || isSpent()) break;
    const next = runPlainly(slot, end);
    if (next != slot) slot = next;
    else if (runSlot(slot)) slot += GROUP_SLOT_BYTES;
    else break;
  }
  const last = slot == end ? slot - GROUP_SLOT_BYTES : slot;
  frameAt = load<u32>(last, SLOT_FRAME);
  cursor = load<u32>(last);
  if (slot == end) cursor = isMalformed(last) ? frameEnd(frameAt) : cursor + requestSize(cursor);
  return slotsBefore(slot);
}

/** Runs the plain requests of one verb from `slot` on, if there are any; returns the next slot. */
@inline
function runPlainly(slot: u32, end: u32): u32 {
  const op = u32(load<u8>(slot, SLOT_PLAIN));
  if (op == OP_GET) return getPlainly(slot, end);
  const next = op == OP_SET ? setPlainly(slot, end) : slot;
  if (next != slot) stuckMs = 0;
  return next;
}

/** Runs one request; false when it was deferred. */
function runSlot(slot: u32): bool {
  const at = load<u32>(slot);
  const frame = load<u32>(slot, SLOT_FRAME);
  answerTo(load<u32>(frame));
  if (isMalformed(slot)) {
    refuseRest(at, frameEnd(frame) - at);
    return true;
  }
  readRequest(at);
  seeAt(load<u32>(slot, SLOT_ENTRY), freeFor(slot));
  const op = opcodeAt(at);
  const arrivalMs = load<u32>(frame, FRAME_ARRIVAL);
  const outcome = run(op, load<u64>(slot, SLOT_HASH), load<u32>(frame, FRAME_GRANTS), arrivalMs);
  if (outcome == VERB_DONE) {
    if (op != OP_GET) stuckMs = 0;
    return true;
  }
  if (!isTooLate(arrivalMs)) {
    deferred = true;
    onDisk = outcome == ON_DISK;
    if (!onDisk) count(COUNTER_DEFERRED);
    return false;
  }
  count(COUNTER_BUSY);
  refuse(op, STATUS_BUSY);
  return true;
}

/** Whether a request that can't run was waiting for too long, and not only for its turn. */
function isTooLate(arrivalMs: u32): bool {
  if (stuckMs == 0) stuckMs = nowMs;
  const waited = min(waitedMs(arrivalMs), waitedMs(u32(stuckMs)));
  return waited > i32(BUSY_AFTER_MS);
}

/** Answers bytes that are no request and asks the host to close: the rest cannot be told apart. */
function refuseRest(at: u32, left: u32): void {
  count(COUNTER_UNKNOWN);
  if (left >= 8) answerMalformed(STATUS_BAD_REQUEST, load<u32>(at, 4));
  askToClose(CLOSE_MALFORMED);
}

/** Where what the last `execute` answered ends. */
export function outboxEnd(): u32 {
  return answersEnd;
}

/** Whose frame is in work after MORE or WAIT, and which of its bytes have not run. */
export function pendingConnection(): u32 {
  return frameAt == 0 ? 0 : load<u32>(frameAt);
}

/** When that frame arrived, the low bits of Unix ms. */
export function pendingArrival(): u32 {
  return frameAt == 0 ? 0 : load<u32>(frameAt, FRAME_ARRIVAL);
}

export function pendingAt(): u32 {
  return cursor;
}

export function pendingEnd(): u32 {
  return frameAt == 0 ? cursor : frameEnd(frameAt);
}

/** Leaves out the rest of the frame in work; the host has copied it away. */
export function skipPending(): void {
  if (frameAt != 0) cursor = frameEnd(frameAt);
  heldAt = 0;
}

/** Forgets whatever the lane's last holder had in work. */
export function resetExecution(): void {
  frameAt = 0;
  cursor = 0;
  heldAt = 0;
  stuckMs = 0;
}
