/**
 * Runs the commands that a socket has received, each as a transaction of its own, until one needs
 * the host. It parses up to 64, prefetches all their keys, and only then runs them. A command whose
 * first key is in another arena is forwarded to that arena's instance, in its turn. So is a script
 * to the host.
 *
 * The commands from MULTI to EXEC join a batch if all of them do. They get one attempt: after an
 * error, a conflict or a wait nothing is stored, and `serve` stops at MULTI for the host.
 */
import { STATUS_OUTCOME_UNKNOWN } from "../base/wire";
import { resetBudget, spent } from "../base/workBudget";
import { nowMs } from "../memory/version";
import { EVENTS_ALL, hasEvents } from "../table/events";
import { finishAll, forgetAll, pauseAll } from "./arenaCommit";
import { RUN_FORWARDED, linked, send, takeFrom } from "./arenas";
import { isWord } from "./arguments";
import { makeRoom } from "./commit";
import { hasMode, interruption, setMode, setWord, word, workspace } from "./context";
import { commitEvents } from "./events";
import { hits, misses, setLookups } from "./keyspace";
import {
  OUTCOME_CLEANED, OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_FOR_HOST, OUTCOME_INCOMPLETE,
  OUTCOME_INLINE, OUTCOME_MALFORMED, OUTCOME_MORE, OUTCOME_NEEDS_LOGIN, OUTCOME_NOT_NOW,
  OUTCOME_OTHER_NODE, OUTCOME_STATUS, OUTCOME_UNKNOWN_SLOT, OUTCOME_WAIT,
} from "./outcome";
import {
  ARGUMENT_BYTES, argumentAt, argumentCount, argumentLength, argumentsLeft, parseArguments,
  parseCommand, parsedEnd, replyProtocolError, reportArguments, selectCommand, storedCount,
} from "./parser";
import {
  REPLY_BYTES_ENOUGH, appendText, dropReply, keepReply, openReplies, replyArray, replyBytes,
  replyOk, takeReply,
} from "./reply";
import {
  ARGUMENTS_CAPACITY, checkCommand, hashKeys, isServing, keyArena, keySlot, prefetchKeys, prepare,
  report, routingKey, routingSlot, runAlone, runStaged,
} from "./runner";
import {
  BLOCKS, GROWS, IS_INTERNAL, IS_SCRIPT, WRITES, firstKey, row, rowFlags, rowIndex, selectRow,
} from "./table";
import { beginTransaction } from "./transaction";
import {
  MODE_CLUSTER, MODE_MULTI, MODE_READS, MODE_SCRIPTS, MODE_WRITES, NO_KEY, ROW_COUNTS_BYTES,
  SLOT_RELAYED, WORK_SLICE, W_ARENA, W_ARGUMENTS, W_AT, W_BATCH, W_COSTLIEST_KEY_AT,
  W_COSTLIEST_KEY_LENGTH, W_COSTLIEST_ROW, W_COSTLIEST_WORK, W_COUNT, W_COUNTED, W_COUNTED_ROWS,
  W_COUNTS, W_END, W_HITS, W_KEY_AT, W_KEY_LENGTH, W_MISSES, W_REPLY_BYTES, W_ROW, W_ROW_COUNT,
  W_SLOT, W_SLOTS, W_STATUS, W_WORK,
} from "./workspace";

/**
 * Runs the script of W_ROW and W_TABLE as a transaction, and returns an outcome like `runAlone`. It
 * sets the words of the result, and writes the reply behind `replied` bytes of the outbox.
 */
@external("env", "evaluate")
declare function evaluate(slot: i32, arena: u32, replied: u32): u32;

/**
 *   a queued command   0 arguments u32 | 4 their number u16 | 6 arena u16 | 8 row | 12 end u32
 *   MULTI              0 end of EXEC u32 | 4 commands between them u32    | 8 zero | 12 end u32
 */
const QUEUED_BYTES: u32 = 16;
const BATCH_COMMANDS: u32 = 64;
/** A longer transaction could exceed one of the host's limits on its queue. */
const MULTI_BYTES_MAX: u32 = 16 << 10;
/** Each command adds this share to the work that is left. None may do more than WORK_SLICE. */
const WORK_PER_COMMAND: u32 = 16;

/** The start of the first command that has not run, its end once it runs, and that of the input. */
let position: u32 = 0;
let commandEnd: u32 = 0;
let inputEnd: u32 = 0;
let workLeft: u32 = 0;
let servedMode: u32 = 0;
/** The arena in which the current command runs. */
let commandArena: u32 = 0;
/** Of the batch that is being filled: its end, and the arguments that it has in the table. */
let batchEnd: u32 = 0;
let usedArguments: u32 = 0;
/** While the commands of a MULTI run: the bytes of the replies before it. Otherwise -1. */
let repliedBeforeMulti: i32 = -1;

/**
 * Runs commands from `at` on, and returns why it has stopped. The replies start at the outbox.
 * Together, the commands may do `work` units beyond their own share; W_WORK has the rest.
 */
export function serve(at: u32, end: u32, mode: u32, work: u32, now: f64): u32 {
  prepare(servedMode = mode, now, true);
  openReplies(0);
  resetBudget();
  position = at;
  inputEnd = end;
  workLeft = work;
  while (position != end) {
    if (hasDoneEnough()) return stop(OUTCOME_MORE);
    let outcome = admitForServe(position, 0);
    if (outcome != OUTCOME_DONE && !isMulti(outcome)) return stopBefore(outcome);
    // An empty array gets no reply.
    if (argumentCount == 0) position = parsedEnd;
    else if ((outcome = runBatch(fillBatch(outcome))) != OUTCOME_DONE) return stopAfter(outcome);
  }
  return stop(OUTCOME_DONE);
}

/** After a long script, the host has to read the clock again. */
@inline
function hasDoneEnough(): bool {
  return replyBytes() >= REPLY_BYTES_ENOUGH || spent > WORK_SLICE;
}

/** Parses a command behind `used` arguments of the table. Returns DONE if it may run here now. */
function admitForServe(at: u32, used: u32, isInMulti: bool = false): u32 {
  const table = workspace + W_ARGUMENTS + used * ARGUMENT_BYTES;
  let outcome = parseCommand(at, inputEnd, table, ARGUMENTS_CAPACITY - used);
  if (outcome != OUTCOME_DONE || argumentCount == 0) return outcome;
  if (used != 0 && storedCount < argumentCount) return OUTCOME_NOT_NOW;
  outcome = checkCommand();
  if (outcome != OUTCOME_FOR_HOST && (rowFlags & IS_INTERNAL) != 0) return OUTCOME_FOR_HOST;
  if (outcome != OUTCOME_DONE) return outcome;
  const isScript = (rowFlags & IS_SCRIPT) != 0;
  const needed = isScript || isInMulti ? MODE_READS | MODE_WRITES
    : rowFlags & WRITES ? MODE_WRITES : MODE_READS;
  if (!hasMode(needed) || storedCount < argumentCount) return OUTCOME_NOT_NOW;
  if (isScript && !hasMode(MODE_SCRIPTS)) return OUTCOME_NOT_NOW;
  if (hasMode(MODE_CLUSTER) && (keySlot != NO_KEY || isScript)) {
    const slot = routingSlot();
    if (slot < 0) return OUTCOME_NOT_NOW;
    const allowed = u32(load<u8>(workspace + W_SLOTS + slot));
    if (allowed == 0) return OUTCOME_UNKNOWN_SLOT;
    if (allowed == SLOT_RELAYED) return OUTCOME_OTHER_NODE;
    if ((allowed & needed) != needed) return OUTCOME_NOT_NOW;
  }
  return OUTCOME_DONE;
}

/** For an outcome of `admitForServe`: whether the command is this name alone. */
function isBare(outcome: u32, name: string): bool {
  return outcome == OUTCOME_FOR_HOST && argumentCount == 1 && isWord(0, name);
}

@inline
function isMulti(outcome: u32): bool {
  return hasMode(MODE_MULTI) && isBare(outcome, "MULTI");
}

/** Queues the command that was just parsed, and what may follow it. Returns the end of the batch. */
function fillBatch(outcome: u32): u32 {
  batchEnd = workspace + W_BATCH;
  usedArguments = 0;
  while (true) {
    const end = batchEnd;
    if (outcome == OUTCOME_DONE && argumentCount != 0) queueCommand();
    else if (!isMulti(outcome) || !queueMulti()) return end;
    if (!mayAdmitMore()) return batchEnd;
    outcome = admitForServe(parsedEnd, usedArguments);
  }
}

@inline
function mayAdmitMore(): bool {
  return parsedEnd != inputEnd && batchEnd != workspace + W_BATCH + BATCH_COMMANDS * QUEUED_BYTES;
}

@inline
function queueCommand(): void {
  hashKeys(true);
  const table = workspace + W_ARGUMENTS + usedArguments * ARGUMENT_BYTES;
  v128.store(batchEnd, i32x4(table, argumentCount | (keyArena << 16), row, parsedEnd));
  batchEnd += QUEUED_BYTES;
  usedArguments += argumentCount;
}

/** Queues the commands up to EXEC. Returns false unless they can all run here, at once. */
function queueMulti(): bool {
  const multi = batchEnd;
  const start = parsedEnd;
  let slot = NO_KEY;
  batchEnd += QUEUED_BYTES;
  for (let count: u32 = 0; mayAdmitMore() && parsedEnd - start <= MULTI_BYTES_MAX; count++) {
    const outcome = admitForServe(parsedEnd, usedArguments, true);
    if (outcome != OUTCOME_DONE) {
      v128.store(multi, i32x4(parsedEnd, count, 0, start));
      return count != 0 && isBare(outcome, "EXEC");
    }
    if (argumentCount == 0 || keySlot == NO_KEY || (rowFlags & (IS_SCRIPT | BLOCKS)) != 0) break;
    if (hasMode(MODE_CLUSTER) && count != 0 && routingSlot() != slot) break;
    slot = routingSlot();
    queueCommand();
  }
  return false;
}

function runBatch(end: u32): u32 {
  prefetchKeys();
  // It starts with a MULTI that is left to the host.
  if (end == workspace + W_BATCH) return OUTCOME_FOR_HOST;
  for (let queued = workspace + W_BATCH; queued != end; queued += QUEUED_BYTES) {
    let outcome: u32;
    if (load<u32>(queued, 8) != 0) outcome = runCommand(queued);
    else {
      outcome = runMulti(queued);
      queued += load<u32>(queued, 4) * QUEUED_BYTES;
    }
    if (outcome != OUTCOME_DONE) return outcome;
    if (hasDoneEnough()) break;
  }
  pauseAll();
  return OUTCOME_DONE;
}

/** The work that the next `commands` may do together. */
@inline
function grantWork(commands: u32): u32 {
  workLeft += commands * WORK_PER_COMMAND;
  return min<u32>(workLeft, WORK_SLICE);
}

@inline
function runCommand(queued: u32): u32 {
  selectQueued(queued);
  const work = grantWork(1);
  const outcome = rowFlags & IS_SCRIPT ? runScript(queued)
    : commandArena == word(W_ARENA) ? runAlone(work) : forward(queued, position, work);
  if (outcome != OUTCOME_DONE) return outcome;
  countCommand(rowIndex(), hits, misses, (rowFlags & IS_SCRIPT) == 0);
  endCommand(rowIndex());
  return outcome;
}

function runMulti(multi: u32): u32 {
  const count = load<u32>(multi, 4);
  const last = multi + count * QUEUED_BYTES;
  const exec = word(W_ROW_COUNT) + 1;
  repliedBeforeMulti = replyBytes();
  replyOk();
  for (let n: u32 = 0; n < count; n++) appendText("+QUEUED\r\n");
  const repliedBeforeExec = replyBytes();
  replyArray(count);
  const outcome = runTogether(multi + QUEUED_BYTES, last, grantWork(count));
  const isPartial = outcome == OUTCOME_STATUS && word(W_STATUS) == STATUS_OUTCOME_UNKNOWN;
  if (outcome != OUTCOME_DONE && !isPartial) return outcome;
  repliedBeforeMulti = -1;
  countCommand(exec - 1, 0, 0, false);
  for (let queued = last; queued != multi; queued -= QUEUED_BYTES) {
    selectQueued(queued);
    countCommand(rowIndex(), 0, 0, false);
  }
  // What has been stored in part must not be repeated, so the host only gets to fail the EXEC.
  commandEnd = isPartial ? load<u32>(last, 12) : load<u32>(multi);
  if (isPartial) openReplies(repliedBeforeExec);
  else countCommand(exec, hits, misses, false);
  endCommand(exec);
  return outcome;
}

/** Like `runAlone`, for several queued commands. It leaves the sums of their work and lookups. */
function runTogether(first: u32, last: u32, work: u32): u32 {
  let used: u32 = 0, found: u32 = 0, missing: u32 = 0, flags: u32 = 0;
  beginTransaction();
  for (let queued = first; queued <= last; queued += QUEUED_BYTES) {
    if (used > work) return OUTCOME_NOT_NOW;
    keepReply();
    selectQueued(queued);
    if (commandArena == word(W_ARENA)) runStaged(work - used);
    else forward(queued, load<u32>(queued - QUEUED_BYTES, 12), work - used);
    used += spent;
    found += hits;
    missing += misses;
    flags |= rowFlags;
  }
  const outcome = finishAll((flags & GROWS) == 0);
  forgetAll();
  if (outcome == OUTCOME_DONE && hasEvents(EVENTS_ALL)) commitEvents();
  resetBudget(used);
  setLookups(found, missing);
  return outcome;
}

@inline
function selectQueued(queued: u32): void {
  selectCommand(load<u32>(queued), load<u16>(queued, 4));
  commandArena = load<u16>(queued, 6);
  selectRow(load<u32>(queued, 8));
  commandEnd = load<u32>(queued, 12);
}

function runScript(queued: u32): u32 {
  const replied = replyBytes();
  if (hasMode(MODE_CLUSTER)) checkCommand();
  setWord(W_ROW, rowIndex());
  reportArguments();
  const outcome = evaluate(routingSlot(), commandArena, replied);
  // The script's own commands have replaced the state.
  prepare(servedMode, f64(nowMs), true);
  selectQueued(queued);
  openReplies(replied);
  commandArena = word(W_ARENA);
  takeResult();
  // It counts in the host's fair queue instead.
  workLeft += spent;
  return outcome;
}

/** Runs the command that starts at `at` in its arena. */
function forward(queued: u32, at: u32, work: u32): u32 {
  const table = load<u32>(queued);
  send(commandArena, at, at, commandEnd - at);
  send(commandArena, table, table, argumentCount * ARGUMENT_BYTES);
  const outcome = call_indirect<u32>(
    linked(commandArena, RUN_FORWARDED), table, argumentCount, row, work, replyBytes(),
    repliedBeforeMulti < 0,
  );
  takeResult();
  return outcome;
}

/** Its reply follows `replied` bytes of the outbox, as it will in the arena that serves. */
export function runForwarded(
  table: u32, count: u32, row: u32, work: u32, replied: u32, isAlone: bool,
): u32 {
  selectCommand(table, count);
  selectRow(row);
  openReplies(replied);
  return report(isAlone ? runAlone(work) : runStaged(work));
}

/** Continues from what the command's arena has reported, as if the command had run here. */
function takeResult(): void {
  const words = workspace + W_STATUS;
  if (commandArena != word(W_ARENA)) takeFrom(commandArena, words, words, W_AT - W_STATUS);
  takeReply(commandArena, word(W_REPLY_BYTES));
  resetBudget(word(W_WORK));
  setLookups(word(W_HITS), word(W_MISSES));
}

@inline
function endCommand(index: u32): void {
  noteCostliest(index);
  keepReply();
  workLeft -= min<u32>(workLeft, spent);
  position = commandEnd;
}

@inline
function increase(at: u32, by: u32): void {
  store<u32>(at, load<u32>(at) + by);
}

/** Without `areOwn`, the lookups are those of the commands that it has run. */
function countCommand(index: u32, found: u32, missing: u32, areOwn: bool): void {
  const counts = workspace + W_COUNTS + index * ROW_COUNTS_BYTES;
  if (load<u32>(counts) == 0) {
    store<u8>(workspace + W_COUNTED + word(W_COUNTED_ROWS), u8(index));
    increase(workspace + W_COUNTED_ROWS, 1);
  }
  increase(counts, 1);
  const first = found + missing == 1 && areOwn ? counts + 4 : counts + 12;
  increase(first, found);
  increase(first + 4, missing);
}

/** Keeps the key of the costliest command for the slow log. */
function noteCostliest(index: u32): void {
  const work: u32 = 1 + spent + (argumentCount >> 2) + ((commandEnd - position) >> 9);
  if (work > word(W_COSTLIEST_WORK)) {
    setWord(W_COSTLIEST_WORK, work);
    setWord(W_COSTLIEST_ROW, index);
    setWord(W_COSTLIEST_KEY_AT, argumentAt(firstKey));
    setWord(W_COSTLIEST_KEY_LENGTH, firstKey == 0 ? 0 : argumentLength(firstKey));
  }
}

function stop(outcome: u32): u32 {
  pauseAll();
  report(outcome);
  setWord(W_AT, position);
  setWord(W_WORK, workLeft);
  return outcome;
}

/** Stops, and describes the command that `admitForServe` has just looked at. */
function stopBefore(outcome: u32): u32 {
  setWord(W_END, parsedEnd);
  setWord(W_COUNT, argumentsLeft);
  if (outcome == OUTCOME_MALFORMED || outcome == OUTCOME_NEEDS_LOGIN) replyProtocolError();
  else if (outcome != OUTCOME_INCOMPLETE && outcome != OUTCOME_INLINE) describeCommand(outcome);
  return stop(outcome);
}

function describeCommand(outcome: u32): void {
  const n = outcome == OUTCOME_FOR_HOST ? 0 : routingKey;
  setWord(W_COUNT, argumentCount);
  setWord(W_KEY_AT, argumentAt(n));
  setWord(W_KEY_LENGTH, argumentLength(n));
  setWord(W_SLOT, routingSlot());
}

/** Stops before a command that has run. Except with STATUS_OUTCOME_UNKNOWN, it had no effect. */
function stopAtCurrent(outcome: u32): u32 {
  if (repliedBeforeMulti >= 0) {
    openReplies(repliedBeforeMulti);
    repliedBeforeMulti = -1;
    outcome = OUTCOME_FOR_HOST;
  }
  dropReply();
  if (isBare(admitForServe(position, 0), "EXEC")) setWord(W_ROW, word(W_ROW_COUNT) + 1);
  return stopBefore(outcome);
}

/**
 * Continues to parse a command that was incomplete: `count` arguments from `at` on, which follow
 * `bytesBefore` of it. So the time is linear however the input is split. Returns like `serve`.
 */
export function skipArguments(at: u32, end: u32, count: u32, bytesBefore: u32, mode: u32): u32 {
  setMode(mode);
  openReplies(0);
  const outcome = parseArguments(at, end, count, bytesBefore, 0);
  return stopBefore(outcome == OUTCOME_DONE ? OUTCOME_INCOMPLETE : outcome);
}

/** Returns the outcome of the call that `interrupt` has ended. */
export function recover(): u32 {
  const outcome = interruption == OUTCOME_CLEANED && !makeRoom() ? OUTCOME_WAIT : interruption;
  if (outcome != OUTCOME_FAILED) dropReply();
  return isServing ? stopAfter(outcome) : report(outcome);
}

/** Ends `serve` after another arena's instance was interrupted, and has recovered. */
export function recoverFrom(arena: u32, outcome: u32): u32 {
  // What has gone wrong with a foreign key is left to a CALL.
  if (arena != commandArena || repliedBeforeMulti >= 0) return stopAtCurrent(OUTCOME_NOT_NOW);
  takeResult();
  return stopAfter(outcome);
}

function stopAfter(outcome: u32): u32 {
  if (outcome != OUTCOME_FAILED || repliedBeforeMulti >= 0) return stopAtCurrent(outcome);
  setWord(W_ROW, rowIndex());
  endCommand(rowIndex());
  return stop(outcome);
}
