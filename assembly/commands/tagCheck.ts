/**
 * Requests whose outcome depends on a tagged entry. The host holds such a request until it has read
 * the tags' keys, and then has it run again (`src/pipeline/tags/heldRequests.ts`). An invalidated
 * entry is then absent, and a valid one stands for its inner value.
 *
 * The connection's later requests for the key must not overtake it. So the host is asked about each
 * request whose hash has a bit in `heldKeys`. While nothing is held, no request pays for that.
 */
import { count } from "../base/counters";
import { TYPE_TAGGED } from "../base/wire";
import { itemKind } from "../memory/item";
import { isStub } from "../memory/stub";
import {
  VERDICT_INVALID, VERDICT_NONE, VERDICT_PENDING, VERDICT_VALID, hasTags, headerAt, headerBytes,
  parseTaggedItem,
} from "../memory/taggedValue";
import { awaitValue } from "./pendingReads";
import { requestAt } from "./request";
import { HELD, currentConnection, respondStatus, scratchAt, setValidItem } from "./response";
import { current, hideCurrent } from "./write";

/** Returns a `VERDICT_…`, or the status of an error. With PENDING, the host has the request. */
@external("env", "judgeRequest")
declare function judgeRequest(
  connection: u32, at: u32, bit: u32, arrivalMs: u32, headerAt: u32, headerBytes: u32,
): u32;

/** Returns a `TURN_…`. */
@external("env", "takeTurn")
export declare function takeTurn(connection: u32, at: u32, arrivalMs: u32): u32;

export const TURN_NOW: u32 = 0;
/** The host has the request. */
export const TURN_HELD: u32 = 1;
/** A scan or a clear has to be retried after the connection's held requests. */
export const TURN_LATER: u32 = 2;

export let heldKeys: u64 = 0;
/** The outcome that the command has to return after VERDICT_PENDING. */
export let pendingOutcome: u32 = 0;
let requestArrivalMs: u32 = 0;

export function setHeldKeys(bits: u64): void {
  heldKeys = bits;
}

@inline
export function mayBeHeld(hash: u64): bool {
  return ((heldKeys >> (hash & 63)) & 1) != 0;
}

@inline
export function beginTagCheck(arrivalMs: u32): void {
  requestArrivalMs = arrivalMs;
}

@inline
export function endTagCheck(): void {
  setValidItem(0);
}

@inline
function isTagged(item: u32): bool {
  return item != 0 && itemKind(item) == TYPE_TAGGED;
}

/** Returns a `VERDICT_…`. A valid entry has been parsed. A failure counts in `errorCounter`. */
export function judge(hash: u64, item: u32, errorCounter: u32): u32 {
  if (isStub(item)) return stopWith(awaitValue(item));
  if (!parseTaggedItem(item, scratchAt())) return VERDICT_NONE;
  const verdict = !hasTags ? VERDICT_VALID : judgeRequest(
    currentConnection, requestAt, u32(hash) & 63, requestArrivalMs, headerAt, headerBytes,
  );
  if (verdict == VERDICT_PENDING) return stopWith(HELD);
  if (verdict == VERDICT_VALID) setValidItem(item);
  if (verdict <= VERDICT_NONE) return verdict;
  count(errorCounter);
  return stopWith(respondStatus(verdict));
}

function stopWith(outcome: u32): u32 {
  pendingOutcome = outcome;
  return VERDICT_PENDING;
}

/** After `lookUp`: hides an invalidated entry. Returns false if the command has to stop. */
@inline
export function checkTags(hash: u64, errorCounter: u32): bool {
  return !isTagged(current) || judgeCurrent(hash, errorCounter);
}

function judgeCurrent(hash: u64, errorCounter: u32): bool {
  const verdict = judge(hash, current, errorCounter);
  if (verdict == VERDICT_INVALID) hideCurrent();
  return verdict != VERDICT_PENDING;
}
