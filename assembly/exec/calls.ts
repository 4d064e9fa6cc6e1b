/**
 * Runs consecutive CALL requests (`src/protocol/resp/call.ts`) that each have one data command, and
 * writes their responses. It stops before any other call, and before one that has to wait or to be
 * repeated. That one has had no effect, and the host makes an attempt at it.
 */
import { sameBytes } from "../base/bytes";
import { databaseOf, prefixLength } from "../base/database";
import { inboxAt_, outboxAt_ } from "../base/layout";
import {
  FIELD_BYTES, FLAG_SLOTS, OP_CALL, OP_READ_CALL, RESPONSE_CURSOR, RESPONSE_HEADER_BYTES,
  RESPONSE_READ_ONLY, STATUS_OK,
} from "../base/wire";
import { spent } from "../base/workBudget";
import { LEVEL_MAX } from "../commands/dispatch";
import {
  deadlineMs, flags, isWellFramed, keyAt, keyAtOf, keyLength, keyLengthOf, kindAt, level,
  namespace_, opcode, readRequest, requestAt, requestId, requestSize, valueAt, valueLength,
} from "../commands/request";
import { pauseAll } from "../redis/arenaCommit";
import { stores } from "../redis/commit";
import { hasMode, setMode, setWord, word, workspace } from "../redis/context";
import { ONE_KEY } from "../redis/forwardList";
import { hits, misses } from "../redis/keyspace";
import {
  OUTCOME_BLOCKED, OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_MORE, OUTCOME_NOT_NOW, OUTCOME_OTHER_ARENA,
  OUTCOME_STATUS, OUTCOME_UNCHANGED,
} from "../redis/outcome";
import {
  argumentAt, argumentCount, argumentLength, parseCommand, parsedEnd, storedCount,
} from "../redis/parser";
import { REPLY_BYTES_ENOUGH, openReplies, replyBytes } from "../redis/reply";
import {
  ARGUMENTS_CAPACITY, checkCommand, hashOwnKeys, keyArena, keySlot, prepare, routingKey,
  routingSlot, runAlone,
} from "../redis/runner";
import { IS_INTERNAL, IS_SCRIPT, WRITES, hasSeveralKeys, rowFlags } from "../redis/table";
import { pause, resume } from "../redis/transaction";
import {
  MODE_BLOCKS, MODE_CLUSTER, MODE_PARTS, MODE_RANGES, MODE_RESP3, SEVERAL_SLOTS, W_ARENA, W_ARENAS,
  W_ARGUMENTS, W_AT, W_KEY_ARENA, W_REPLY_BYTES, W_REQUEST_ID, W_STATUS, W_WORK,
} from "../redis/workspace";
import { BATCH_SIZE, STRIDE_ITEM, hashBatch, prefetchBatch, slotAt } from "./batch";
import { SLOT_KEY, SLOT_KEY_LENGTH, SLOT_STRIDE } from "./slot";

/** The RESP version, the number of watched keys, and the length of the command. */
const HEAD_BYTES: u32 = 9;
/** A bit in the byte of the version. */
const MAY_BLOCK: u32 = 0x80;
const BEFORE_REPLY_BYTES: u32 = RESPONSE_HEADER_BYTES + FIELD_BYTES;

/** The first request without a response, and the size of the responses before it. */
let position: u32 = 0;
let responseBytes: u32 = 0;
let workDone: u32 = 0;
let storesBefore: u32 = 0;

/**
 * Runs the calls in the inbox from offset `from` to `to`, until they have done `work` units, which
 * is also the budget of each. Their values must start with the same `limitsBytes` as that of the
 * first request in the inbox. `endCalls` must follow.
 */
export function runCalls(
  from: u32, to: u32, mode: u32, work: u32, limitsBytes: u32, waitedMs: i32, now: f64,
): u32 {
  prepare(mode, now, false);
  position = inboxAt_ + from;
  responseBytes = 0;
  workDone = 0;
  const end = inboxAt_ + to;
  let prefetchedEnd = position;
  while (workDone < work && responseBytes < REPLY_BYTES_ENOUGH) {
    if (!isWellFramed(position, end - position)) break;
    // With several arenas, most of the next keys are in another.
    if (position == prefetchedEnd && word(W_ARENAS) == 1) prefetchedEnd = prefetch(end);
    readRequest(position);
    const head = findHead(limitsBytes);
    if (head == 0 || (deadlineMs() != 0 && waitedMs > i32(deadlineMs()))) break;
    const options = (load<u8>(head) & 1 ? MODE_RESP3 : 0)
      | (load<u8>(head) & MAY_BLOCK ? MODE_BLOCKS : 0);
    setMode(mode | databaseOf(keyAt, keyLength) | options);
    let outcome = admitForCalls(head + HEAD_BYTES, head + HEAD_BYTES + load<u32>(head, 5));
    if (outcome == OUTCOME_DONE) outcome = runCommand(work);
    if (outcome == OUTCOME_DONE) outcome = respond(STATUS_OK);
    if (outcome != OUTCOME_MORE) return outcome;
  }
  return OUTCOME_MORE;
}

/** Prefetches the keys of a batch of requests, and returns its end. */
function prefetch(end: u32): u32 {
  let at = position;
  let n: u32 = 0;
  for (; n < BATCH_SIZE && isWellFramed(at, end - at); n++, at += requestSize(at)) {
    store<u32>(slotAt(n), at);
    store<u32>(slotAt(n), keyAtOf(at), SLOT_KEY);
    store<u16>(slotAt(n), keyLengthOf(at), SLOT_KEY_LENGTH);
    store<u8>(slotAt(n), STRIDE_ITEM, SLOT_STRIDE);
  }
  pause();
  resume();
  hashBatch(n);
  prefetchBatch(n);
  return at;
}

/** Skips the limits and the origin. Returns 0 unless it is a plain request with one command. */
function findHead(limitsBytes: u32): u32 {
  if (opcode() != OP_CALL && opcode() != OP_READ_CALL) return 0;
  const otherFlags = hasMode(MODE_PARTS) ? flags & ~FLAG_SLOTS : flags;
  if ((otherFlags | namespace_() | kindAt(requestAt)) != 0 || level() > LEVEL_MAX) return 0;
  if (keyLength == 0 || valueLength <= limitsBytes + HEAD_BYTES) return 0;
  let skipped = limitsBytes;
  if (limitsBytes != 0) {
    const originBytes = load<u32>(valueAt + limitsBytes);
    if (u64(originBytes) + 4 >= u64(valueLength - limitsBytes - HEAD_BYTES)) return 0;
    if (!sameBytes(valueAt, keyAtOf(inboxAt_) + keyLengthOf(inboxAt_), limitsBytes)) return 0;
    skipped += 4 + originBytes;
  }
  const head = valueAt + skipped;
  if ((u32(load<u8>(head)) & ~(MAY_BLOCK | ONE_KEY)) - 2 > 1 || load<u32>(head, 1) != 0) return 0;
  const slotsBytes = flags == 0 ? 0 : 2 + 2 * u32(load<u16>(valueAt + valueLength - 2));
  return u64(load<u32>(head, 5)) + slotsBytes == valueLength - skipped - HEAD_BYTES ? head : 0;
}

/** Parses the command. Returns DONE if it may run here; see the table in `runner.ts`. */
function admitForCalls(at: u32, end: u32): u32 {
  const outcome = parseCommand(at, end, workspace + W_ARGUMENTS, ARGUMENTS_CAPACITY);
  const isWhole = outcome == OUTCOME_DONE && parsedEnd == end && storedCount == argumentCount;
  if (!isWhole || argumentCount == 0 || checkCommand() != OUTCOME_DONE) return OUTCOME_NOT_NOW;
  const excluded = IS_SCRIPT | IS_INTERNAL | (opcode() == OP_CALL ? 0 : WRITES);
  if ((rowFlags & excluded) != 0 || routingKey == 0) return OUTCOME_NOT_NOW;
  // Replicas must confirm each written key, and only an attempt lists others than the request's.
  if (level() > 1 && (rowFlags & WRITES) != 0 && hasSeveralKeys()) return OUTCOME_NOT_NOW;
  // The coordinator has checked the slots of a part.
  if (hasMode(MODE_CLUSTER) && flags == 0 && !hasOwnersOfRequest()) return OUTCOME_NOT_NOW;
  setWord(W_KEY_ARENA, keyArena);
  return keyArena == word(W_ARENA) ? OUTCOME_DONE : OUTCOME_OTHER_ARENA;
}

/** Whether the command's keys are certain to have the owners and the arena of the request's key. */
function hasOwnersOfRequest(): bool {
  const slot = word(W_ARENAS) == 1 ? routingSlot() : keySlot;
  if (slot == SEVERAL_SLOTS || (hasMode(MODE_RANGES) && hasSeveralKeys())) return false;
  const length = keyLength - prefixLength(keyAt, keyLength);
  if (argumentLength(routingKey) != length) return false;
  return sameBytes(argumentAt(routingKey), valueAt - length, length);
}

function runCommand(work: u32): u32 {
  openReplies(responseBytes + BEFORE_REPLY_BYTES);
  hashOwnKeys();
  storesBefore = stores;
  const outcome = runAlone(work);
  return outcome == OUTCOME_BLOCKED ? OUTCOME_DONE : outcome;
}

/** Puts the header in front of the reply, or in its place. Returns MORE or UNCHANGED. */
function respond(status: u32): u32 {
  const at = outboxAt_ + responseBytes;
  const bytes = status == STATUS_OK ? replyBytes() - responseBytes : RESPONSE_HEADER_BYTES;
  const bits = RESPONSE_CURSOR | (rowFlags & WRITES ? 0 : RESPONSE_READ_ONLY);
  store<u32>(at, bytes);
  store<u32>(at, requestId(), 4);
  store<u32>(at, (status == STATUS_OK ? bits << 8 : status) | (opcode() << 24), 8);
  store<u32>(at, hits, RESPONSE_HEADER_BYTES);
  store<u32>(at, misses, RESPONSE_HEADER_BYTES + 4);
  responseBytes += bytes;
  workDone += 1 + spent;
  position += requestSize(position);
  if (opcode() != OP_CALL || level() <= 1 || stores != storesBefore) return OUTCOME_MORE;
  setWord(W_REQUEST_ID, requestId());
  return OUTCOME_UNCHANGED;
}

/**
 * Takes the outcome of `runCalls` or of `recover`, and sets W_AT, W_WORK and W_REPLY_BYTES. After
 * any other result than MORE, UNCHANGED and OTHER_ARENA, the call at W_AT is left to the host.
 */
export function endCalls(outcome: u32): u32 {
  if (outcome == OUTCOME_FAILED) outcome = respond(STATUS_OK);
  else if (outcome == OUTCOME_STATUS) outcome = respond(word(W_STATUS));
  pauseAll();
  setWord(W_AT, position);
  setWord(W_WORK, workDone);
  setWord(W_REPLY_BYTES, responseBytes);
  return outcome;
}
