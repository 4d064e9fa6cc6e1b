/**
 * Checks and runs one command. The host drives a transaction through `begin`, `run`, a commit
 * (`commit.ts`) and `pause`; `serve.ts` uses the same steps for each command of a socket.
 *
 * A command enters the core in one of three ways. Each has an admission check, which starts with
 * `checkCommand` (the name, the arity and the user's limits), and refuses more:
 *
 *   entry, check    used for           also refuses                        falls back to
 *   ─────────────────────────────────────────────────────────────────────────────────────────────
 *   serve           the input of       internal commands; more arguments   the connection, which
 *   admitForServe   a socket           than the workspace holds; what      replies itself or
 *                                      the mode or W_SLOTS forbids; in a   sends a CALL
 *                                      cluster, keys in several slots
 *
 *   runCalls        CALLs with one     internal commands; scripts; too     an attempt of the
 *   admitForCalls   command each       many arguments; no key; a write     host, which uses `run`
 *                                      in a READ_CALL, or of several keys
 *                                      above level `one`; keys that may
 *                                      lack the owners of the request
 *
 *   run             each command of    a write without MODE_WRITES;        nothing: the client
 *   admitForRun     an attempt or      a key that is not local             gets an error
 *                   of a script
 *
 * If the first key is in another arena, `serve` forwards the command, and the other two return
 * OTHER_ARENA, so that the host calls them there. `serve` and `run` have the host run a script.
 */
import { L_NOW, laneAt } from "../base/layout";
import { slotOfDatabase, slotOfName } from "../base/slot";
import { isReadOnlyDatabase } from "../base/readOnly";
import { STATUS_NO_MASTER, STATUS_UNAVAILABLE } from "../base/wire";
import { spent } from "../base/workBudget";
import { isGateClosed } from "../memory/exclusiveSection";
import { hasMasterLease, isMasterOnly } from "../memory/masterLease";
import { databaseKeys } from "../memory/quota";
import { allocateBlock, freeBlock } from "../memory/stagingArea";
import { nowMs, setClock } from "../memory/version";
import { keysIn } from "../table/keyCounts";
import { endKeyWrite, isLocking, prefetchLock } from "../table/keyLocks";
import { bucketOf, candidateIn, overflowOf, peekItem, prefetchBucket, tagOf } from "../table/table";
import { openOutbox, scratchAt } from "../commands/response";
import { lookUp, present } from "../commands/write";
import { finishAll, forgetAll, pauseAll, releaseAll, validateAll } from "./arenaCommit";
import { EXPECT_KEY, JOIN, PREFETCH_EXPECTED, arenaOfName, linked } from "./arenas";
import { wordIndex } from "./arguments";
import {
  allocated, charge, database, hasMode, refuseWithStatus, setMode, setWord, startBudget, word,
  workspace,
} from "./context";
import { publishEvents } from "./events";
import {
  beginCommand, hashArgument, hits, isBlocked, isStaging, misses, removeIfMissed,
} from "./keyspace";
import { refusalOfCommand } from "./limits";
import {
  OUTCOME_BLOCKED, OUTCOME_CONFLICT, OUTCOME_DONE, OUTCOME_FOR_HOST, OUTCOME_MALFORMED,
  OUTCOME_NOT_NOW, OUTCOME_OTHER_ARENA, OUTCOME_OTHER_NODE, OUTCOME_REFUSED, OUTCOME_SCRIPT,
  OUTCOME_WAIT, OUTCOME_WRONG_ARITY,
} from "./outcome";
import {
  ARGUMENT_BYTES, argumentAt, argumentCount, argumentLength, parseCommand, parsedEnd,
  reportArguments, storedCount,
} from "./parser";
import { isReadSetCurrent, openReadSet } from "./readSet";
import { REPLY_BYTES, REPLY_BYTES_ENOUGH, appendBytes, openReplies, reportReplies } from "./reply";
import {
  GROWS, IS_BLIND, IS_SCRIPT, OPENS_ONCE, WRITES, findRow, firstKey, firstOption, hasSeveralKeys,
  nextKey, rowFlags, rowIndex, runRow, selectRow,
} from "./table";
import {
  Entry, HAD_TAGS, IS_REVEALED, IS_WRITTEN, WAS_REVEALED, beginTransaction, firstEntry, isEntry,
  isPinned, nextEntry, pause, resume, tryResume,
} from "./transaction";
import {
  ARGUMENTS_BYTES, MODE_ALONE, MODE_CLUSTER, MODE_CONDITIONAL, MODE_IN_TURN, MODE_LIMITS,
  MODE_READS, MODE_WRITES, NO_KEY, RUN_ARGUMENTS_BYTES, SEVERAL_SLOTS, W_ARENA, W_ARENAS,
  W_HAS_BUILT, W_HITS, W_KEY_ARENA, W_MISSES, W_REFUSAL, W_ROW, W_RUN_ARGUMENTS, W_TEXT,
  W_UNSHARDED, W_WORK,
} from "./workspace";

/** Whether the transaction may use the key with this name on this node. */
@external("env", "isLocal")
export declare function isLocal(at: u32, length: u32): bool;

export const ARGUMENTS_CAPACITY: u32 = ARGUMENTS_BYTES / ARGUMENT_BYTES;
const RUN_CAPACITY: u32 = RUN_ARGUMENTS_BYTES / ARGUMENT_BYTES;
/** Further keys would push the first ones out of the CPU's cache. */
const PREFETCHED_MAX: u32 = 8192;
/** The kinds of `src/protocol/changes.ts`. */
const CHANGE_SET: u8 = 1;
const CHANGE_DELETE: u8 = 2;
const CHANGE_READ: u8 = 5;
const OUTDATED: u64 = 1;
const UNTRACKABLE: u64 = 2;

/** Set by `checkCommand`: the first key that is not empty, or 0, and where the keys are. */
export let routingKey: u32 = 0;
export let keySlot: i32 = 0;
export let keyArena: u32 = 0;
export let isServing: bool = false;
/** The block with the arguments of the last command, if there were too many for the workspace. */
let largeTable: u32 = 0;
let largeTableBytes: u32 = 0;
/** The keys that are about to be prefetched are in scratch space: bucket u32 | tag u32. */
let expectedBytes: u32 = 0;
/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u64 = 0;

/** Starts `serve` or a transaction. `now` is Unix ms, and stays the same throughout. */
export function prepare(mode: u32, now: f64, serves: bool): void {
  join(mode, now);
  isServing = serves;
  if (word(W_ARENAS) == 1 || (serves && !hasMode(MODE_READS | MODE_WRITES))) return;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) {
    if (arena != word(W_ARENA)) call_indirect<void>(linked(arena, JOIN), mode, now);
  }
}

/** The part of `prepare` in each arena. */
export function join(mode: u32, now: f64): void {
  // After a trap in a commit, lane recovery needs the staging area as it is.
  if (isLocking) unreachable();
  setMode(mode);
  // Publishing the time takes an atomic store, which each script of a batch would repeat.
  if (u64(now) != load<u64>(laneAt, L_NOW) || u64(now) != nowMs) setClock(u64(now));
  openOutbox(REPLY_BYTES);
  // For the error of a key whose command runs in another arena.
  openReplies(REPLY_BYTES_ENOUGH);
  beginTransaction();
  setWord(W_HAS_BUILT, 0);
  isServing = false;
  largeTable = 0;
}

/** Finds the row of the parsed command, and makes the checks that need no stored data. */
export function checkCommand(): u32 {
  routingKey = 0;
  keySlot = NO_KEY;
  const found = findRow();
  setWord(W_ROW, -1);
  if (found == 0) return OUTCOME_FOR_HOST;
  const hasArity = selectRow(found);
  setWord(W_ROW, rowIndex());
  if (!hasArity) return OUTCOME_WRONG_ARITY;
  locateKeys();
  const refusal = hasMode(MODE_LIMITS) && rowFlags != 0 ? refusalOfCommand() : 0;
  setWord(W_REFUSAL, refusal);
  return refusal == 0 ? OUTCOME_DONE : OUTCOME_REFUSED;
}

function locateKeys(): void {
  const arenas = word(W_ARENAS);
  const needsSlots = arenas > 1 || hasMode(MODE_CLUSTER);
  keyArena = word(W_ARENA);
  for (let n = firstKey; n != 0; n = nextKey(n)) {
    // A script may declare an empty key. Using one is an error.
    if (argumentLength(n) == 0) continue;
    const slot = needsSlots ? slotOfName(argumentAt(n), argumentLength(n)) : 0;
    if (routingKey == 0) {
      routingKey = n;
      keySlot = i32(slot);
      if (arenas > 1) keyArena = slot % arenas;
      if (!hasMode(MODE_CLUSTER)) return;
    } else if (i32(slot) != keySlot) {
      keySlot = SEVERAL_SLOTS;
      return;
    }
  }
  if (storedCount < argumentCount && hasSeveralKeys()) keySlot = SEVERAL_SLOTS;
}

/** `keySlot` is the hash slot, which selects the arena. This one selects the nodes. */
@inline
export function routingSlot(): i32 {
  const isUnsharded = (word(W_UNSHARDED) >> database()) & 1;
  return isUnsharded && keySlot != NO_KEY ? i32(slotOfDatabase(database())) : keySlot;
}

/** With `prefetches`, the arena of each key expects it, and `prefetchKeys` must follow. */
export function hashKeys(prefetches: bool): void {
  for (let n = firstKey; n != 0; n = nextKey(n)) {
    const hash = hashArgument(n);
    if (!prefetches) continue;
    if (word(W_ARENAS) == 1) expectKey(hash);
    else {
      const arena = n == routingKey ? keyArena : arenaOfName(argumentAt(n), argumentLength(n));
      call_indirect<void>(linked(arena, EXPECT_KEY), hash);
    }
  }
}

export function prefetchKeys(): void {
  const arenas = word(W_ARENAS);
  if (arenas == 1) prefetchExpected();
  else for (let it: u32 = 0; it < arenas; it++) call_indirect<void>(linked(it, PREFETCH_EXPECTED));
}

/** For a command that is not in a batch. */
export function hashOwnKeys(): void {
  hashKeys(hasSeveralKeys());
  if (hasSeveralKeys()) prefetchKeys();
}

export function expectKey(hash: u64): void {
  if (expectedBytes == 8 * PREFETCHED_MAX) return;
  store<u64>(scratchAt() + expectedBytes, (tagOf(hash) << 32) | bucketOf(hash));
  expectedBytes += 8;
}

/**
 * Loads the buckets of the expected keys, then their items. The shorter a loop that loads, the more
 * of its misses overlap.
 */
export function prefetchExpected(): void {
  const start = scratchAt();
  const end = start + expectedBytes;
  expectedBytes = 0;
  // A prefetch must not wait at a closed gate, because the lane may be pinned in other arenas.
  if (end - start <= 8 || (!isPinned && (isGateClosed() || !tryResume()))) return;
  let loaded: u64 = 0;
  for (let it = start; it != end; it += 8) {
    loaded += prefetchBucket(load<u32>(it)) + prefetchLock(load<u32>(it, 4));
  }
  for (let it = start; it != end; it += 8) {
    const at = candidateIn(load<u32>(it), load<u32>(it, 4));
    store<u32>(it, at == 0 ? overflowOf(load<u32>(it)) : peekItem(at));
  }
  for (let it = start; it != end; it += 8) {
    const item = load<u32>(it);
    loaded += load<u64>(item) + load<u64>(item, 64) + load<u64>(item, 128);
  }
  sink += loaded;
}

/** For a command that may write. Agrees with `isBlind` of `src/redis/engine/redisCommand.ts`. */
function needsMasterLease(): bool {
  if ((rowFlags & IS_BLIND) == 0 || hasMode(MODE_CONDITIONAL)) return true;
  for (let n = firstOption(); n < argumentCount; n += 2) {
    if (wordIndex(n, "EX PX EXAT PXAT") < 0) return true;
  }
  return isMasterOnly(database());
}

/**
 * Without the lease, this ends the whole transaction, even if the command would have changed
 * nothing: a failed condition or an empty list may be due to a stale copy.
 */
@inline
function runUnderLease(): void {
  if ((rowFlags & WRITES) != 0) {
    if (!hasMasterLease() && needsMasterLease()) refuseWithStatus(STATUS_NO_MASTER);
    if (isReadOnlyDatabase(database())) refuseWithStatus(STATUS_UNAVAILABLE);
  }
  runRow();
  removeIfMissed();
}

/** Runs the selected command, whose first key is in this arena, as a transaction of its own. */
@inline
export function runAlone(work: u32): u32 {
  if (!isPinned) {
    // The holder of the gate may need the other arenas too.
    if (isGateClosed()) pauseAll();
    if (!tryResume()) return OUTCOME_WAIT;
  }
  startBudget(work);
  beginTransaction();
  beginCommand(hasSeveralKeys());
  const hasReadSet = isStaging && (rowFlags & OPENS_ONCE) != 0;
  if (hasReadSet) openReadSet(argumentCount);
  runUnderLease();
  if (isBlocked) {
    forgetAll();
    return OUTCOME_BLOCKED;
  }
  if (isStaging) return hasReadSet ? endReadingAlone() : commitAlone();
  publishEvents();
  endKeyWrite();
  return OUTCOME_DONE;
}

function endReadingAlone(): u32 {
  const outcome = isReadSetCurrent() ? validateAll() : OUTCOME_CONFLICT;
  forgetAll();
  return outcome;
}

function commitAlone(): u32 {
  const outcome = finishAll((rowFlags & GROWS) == 0, false);
  if (outcome == OUTCOME_DONE) publishEvents();
  releaseAll();
  forgetAll();
  return outcome;
}

/** Like `runAlone`, as a part of the running transaction. */
export function runStaged(work: u32): u32 {
  resume();
  startBudget(work);
  beginCommand(true);
  runUnderLease();
  return OUTCOME_DONE;
}

export function begin(mode: u32, now: f64): void {
  prepare(mode | MODE_IN_TURN, now, false);
}

/**
 * Runs the command from `at` to `end` in the transaction, with `work` units. `mode` may differ from
 * that of `begin` in its RESP version, MODE_WRITES and MODE_CONDITIONAL.
 */
export function run(at: u32, end: u32, mode: u32, work: u32): u32 {
  setMode(mode | MODE_IN_TURN);
  openOutbox(REPLY_BYTES);
  openReplies(REPLY_BYTES_ENOUGH, true);
  startBudget(work);
  beginCommand(true);
  const outcome = admitForRun(at, end);
  if (outcome != OUTCOME_DONE) return report(outcome);
  resume();
  hashOwnKeys();
  beginCommand(hasSeveralKeys() || !hasMode(MODE_ALONE));
  runUnderLease();
  return report(OUTCOME_DONE);
}

/** Parses the command, and charges for that. Returns DONE if it may run here. */
function admitForRun(at: u32, end: u32): u32 {
  if (!parseWhole(at, end)) return OUTCOME_MALFORMED;
  const outcome = checkCommand();
  if (outcome != OUTCOME_DONE) return outcome;
  if ((rowFlags & (WRITES | IS_SCRIPT)) == WRITES && !hasMode(MODE_WRITES)) return OUTCOME_NOT_NOW;
  if (keyArena != word(W_ARENA) && (rowFlags & IS_SCRIPT) == 0) {
    setWord(W_KEY_ARENA, keyArena);
    return OUTCOME_OTHER_ARENA;
  }
  charge(8 + argumentCount + ((end - at) >> 9));
  for (let n = firstKey; n != 0 && hasMode(MODE_CLUSTER); n = nextKey(n)) {
    const length = argumentLength(n);
    if (length != 0 && !isLocal(argumentAt(n), length)) return OUTCOME_OTHER_NODE;
  }
  if (rowFlags & IS_SCRIPT) {
    reportArguments();
    return OUTCOME_SCRIPT;
  }
  return OUTCOME_DONE;
}

function parseWhole(at: u32, end: u32): bool {
  if (largeTable != 0) freeBlock(largeTable, largeTableBytes);
  largeTable = 0;
  const outcome = parseCommand(at, end, workspace + W_RUN_ARGUMENTS, RUN_CAPACITY);
  if (outcome != OUTCOME_DONE || parsedEnd != end || argumentCount == 0) return false;
  // The host needs the row even if the staging area has no room for the arguments.
  if (storedCount == argumentCount || checkCommand() == OUTCOME_FOR_HOST) return true;
  largeTableBytes = argumentCount * ARGUMENT_BYTES;
  largeTable = allocated(allocateBlock(largeTableBytes));
  return parseCommand(at, end, largeTable, argumentCount) == OUTCOME_DONE;
}

/** Sets the words of the result that describe what the last command has done. */
export function report(outcome: u32): u32 {
  reportReplies();
  setWord(W_WORK, spent);
  setWord(W_HITS, hits);
  setWord(W_MISSES, misses);
  return outcome;
}

/**
 * Writes, like a reply, the keys that the transaction has written, and with `withReads` those that
 * it has read, as in `src/protocol/changes.ts`. The versions of writes are known after the commit.
 * Without `withReads`, a delete has the version 0.
 */
export function listUsedKeys(withReads: bool): void {
  openReplies(REPLY_BYTES_ENOUGH, true);
  startBudget(i32.MAX_VALUE);
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    if (withReads && (entry.state & WAS_REVEALED) != 0) listKey(entry, CHANGE_READ, OUTDATED);
    if (entry.state & IS_WRITTEN) {
      const kind = entry.item == 0 ? CHANGE_DELETE : CHANGE_SET;
      listKey(entry, kind, withReads ? entry.witness : entry.version);
    }
    if (withReads && (entry.state & IS_REVEALED) != 0) listKey(entry, CHANGE_READ, entry.version);
    if (withReads && (entry.state & HAD_TAGS) != 0) listKey(entry, CHANGE_READ, UNTRACKABLE);
  }
  reportReplies();
}

function listKey(entry: Entry, kind: u8, version: u64): void {
  const header = workspace + W_TEXT;
  store<u8>(header, kind);
  store<u16>(header, entry.keyLength, 1);
  store<u64>(header, version, 3);
  appendBytes(header, 11);
  appendBytes(entry.keyAt, entry.keyLength);
}

/**
 * The keys that the paused transaction's database would have after the commit, or -1 if the lane
 * has to wait. Reports its work.
 */
export function countKeysWithWrites(): i32 {
  if (!tryResume()) return -1;
  let count = databaseKeys(database());
  let work: u32 = 0;
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    work += 4;
    if ((entry.state & IS_WRITTEN) == 0) continue;
    lookUp(entry.hash, entry.keyAt, entry.keyLength);
    count += i32(entry.item != 0) - keysIn(present);
  }
  pause();
  setWord(W_WORK, work);
  return count;
}
