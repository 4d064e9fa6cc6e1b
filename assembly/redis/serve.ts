/**
 * Runs the commands that a socket has received, each as a transaction of its own, until one needs
 * the host. It parses up to 64, prefetches all their keys, and only then runs them. A command whose
 * first key is in another arena is forwarded to that arena's instance, in its turn. So is a script
 * to the host.
 */
import { resetBudget, spent } from "../base/workBudget";
import { nowMs } from "../memory/version";
import { pauseAll } from "./arenaCommit";
import { RUN_FORWARDED, linked, send, takeFrom } from "./arenas";
import { makeRoom } from "./commit";
import { hasMode, interruption, setMode, setWord, word, workspace } from "./context";
import { hits, misses, setLookups } from "./keyspace";
import {
  OUTCOME_CLEANED, OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_INCOMPLETE, OUTCOME_INLINE,
  OUTCOME_MALFORMED, OUTCOME_MORE, OUTCOME_NEEDS_LOGIN, OUTCOME_NOT_NOW, OUTCOME_OTHER_NODE,
  OUTCOME_STATUS, OUTCOME_UNKNOWN, OUTCOME_UNKNOWN_SLOT, OUTCOME_WAIT,
} from "./outcome";
import {
  ARGUMENT_BYTES, argumentAt, argumentCount, argumentLength, argumentsLeft, parseArguments,
  parseCommand, parsedEnd, replyProtocolError, reportArguments, selectCommand, storedCount,
} from "./parser";
import {
  REPLY_BYTES_ENOUGH, dropReply, keepReply, openReplies, replyBytes, takeReply,
} from "./reply";
import {
  ARGUMENTS_CAPACITY, checkCommand, hashKeys, isServing, keyArena, keySlot, prefetchKeys, prepare,
  report, routingKey, routingSlot, runAlone,
} from "./runner";
import {
  IS_INTERNAL, IS_SCRIPT, WRITES, firstKey, row, rowFlags, rowIndex, selectRow,
} from "./table";
import {
  MODE_CLUSTER, MODE_READS, MODE_SCRIPTS, MODE_WRITES, NO_KEY, ROW_COUNTS_BYTES,
  SLOT_RELAYED, W_ARENA, W_ARGUMENTS, W_AT, W_BATCH, W_COSTLIEST_KEY_AT, W_COSTLIEST_KEY_LENGTH,
  W_COSTLIEST_ROW, W_COSTLIEST_WORK, W_COUNT, W_COUNTED, W_COUNTED_ROWS, W_COUNTS, W_DETAIL, W_END,
  W_HITS, W_KEY_AT, W_KEY_LENGTH, W_MISSES, W_REPLY_BYTES, W_ROW, W_SLOT, W_SLOTS, W_WORK,
} from "./workspace";

/**
 * Runs the script of W_ROW and W_TABLE as a transaction, and returns an outcome like `runAlone`. It
 * sets the words of the result, and writes the reply behind `replied` bytes of the outbox.
 */
@external("env", "evaluate")
declare function evaluate(slot: i32, arena: u32, replied: u32): u32;

/** A queued command:   0 arguments u32 | 4 their number u16 | 6 arena u16 | 8 row | 12 end u32 */
const QUEUED_BYTES: u32 = 16;
const BATCH_COMMANDS: u32 = 64;
/** The work that each command may do without a fair turn, and the most that one may do at all. */
const WORK_PER_COMMAND: u32 = 16;
const COMMAND_WORK_MAX: u32 = 4000;

/** The start of the first command that has not run, its end once it runs, and that of the input. */
let position: u32 = 0;
let commandEnd: u32 = 0;
let inputEnd: u32 = 0;
let workLeft: u32 = 0;
let servedMode: u32 = 0;
/** The arena in which the current command runs. */
let commandArena: u32 = 0;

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
    let outcome = admit(position, 0);
    if (outcome != OUTCOME_DONE) return stopBefore(outcome);
    // An empty array gets no reply.
    if (argumentCount == 0) position = parsedEnd;
    else if ((outcome = runBatch(fillBatch())) != OUTCOME_DONE) return stopAfter(outcome);
  }
  return stop(OUTCOME_DONE);
}

/** After a long script, the host has to read the clock again. */
@inline
function hasDoneEnough(): bool {
  return replyBytes() >= REPLY_BYTES_ENOUGH || spent > COMMAND_WORK_MAX;
}

/** Parses a command behind `used` arguments of the table. Returns DONE if it may run here now. */
function admit(at: u32, used: u32): u32 {
  const table = workspace + W_ARGUMENTS + used * ARGUMENT_BYTES;
  let outcome = parseCommand(at, inputEnd, table, ARGUMENTS_CAPACITY - used);
  if (outcome != OUTCOME_DONE || argumentCount == 0) return outcome;
  if (used != 0 && storedCount < argumentCount) return OUTCOME_NOT_NOW;
  outcome = checkCommand();
  if (outcome != OUTCOME_UNKNOWN && (rowFlags & IS_INTERNAL) != 0) return OUTCOME_UNKNOWN;
  if (outcome != OUTCOME_DONE) return outcome;
  const isScript = (rowFlags & IS_SCRIPT) != 0;
  const needed = isScript ? MODE_READS | MODE_WRITES : rowFlags & WRITES ? MODE_WRITES : MODE_READS;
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

/** Queues the admitted command and those that may follow it. Returns the end of the batch. */
function fillBatch(): u32 {
  let queued = workspace + W_BATCH;
  const full = queued + BATCH_COMMANDS * QUEUED_BYTES;
  let used: u32 = 0;
  do {
    hashKeys(true);
    store<u32>(queued, workspace + W_ARGUMENTS + used * ARGUMENT_BYTES);
    store<u32>(queued, argumentCount | (keyArena << 16), 4);
    store<u32>(queued, row, 8);
    store<u32>(queued, parsedEnd, 12);
    queued += QUEUED_BYTES;
    used += argumentCount;
    if (queued == full || parsedEnd == inputEnd) break;
  } while (admit(parsedEnd, used) == OUTCOME_DONE && argumentCount != 0);
  return queued;
}

function runBatch(end: u32): u32 {
  prefetchKeys();
  for (let queued = workspace + W_BATCH; queued != end; queued += QUEUED_BYTES) {
    selectQueued(queued);
    workLeft += WORK_PER_COMMAND;
    const work = min<u32>(workLeft, COMMAND_WORK_MAX);
    const outcome = rowFlags & IS_SCRIPT ? runScript(queued)
      : commandArena == word(W_ARENA) ? runAlone(work) : forward(queued, work);
    if (outcome != OUTCOME_DONE) return outcome;
    countCommand();
    endCommand();
    if (hasDoneEnough()) break;
  }
  pauseAll();
  return OUTCOME_DONE;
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

/** Like `runAlone`, in the command's arena. */
function forward(queued: u32, work: u32): u32 {
  const table = load<u32>(queued);
  send(commandArena, position, position, commandEnd - position);
  send(commandArena, table, table, argumentCount * ARGUMENT_BYTES);
  const outcome = call_indirect<u32>(
    linked(commandArena, RUN_FORWARDED), table, argumentCount, row, work, replyBytes(),
  );
  takeResult();
  return outcome;
}

/** Its reply follows `replied` bytes of the outbox, as it will in the arena that serves. */
export function runForwarded(table: u32, count: u32, row: u32, work: u32, replied: u32): u32 {
  selectCommand(table, count);
  selectRow(row);
  openReplies(replied);
  return report(runAlone(work));
}

/** Continues from what the command's arena has reported, as if the command had run here. */
function takeResult(): void {
  const words = workspace + W_DETAIL;
  if (commandArena != word(W_ARENA)) takeFrom(commandArena, words, words, W_AT - W_DETAIL);
  takeReply(commandArena, word(W_REPLY_BYTES));
  resetBudget(word(W_WORK));
  setLookups(word(W_HITS), word(W_MISSES));
}

@inline
function endCommand(): void {
  noteCostliest();
  keepReply();
  workLeft -= min<u32>(workLeft, spent);
  position = commandEnd;
}

@inline
function increase(at: u32, by: u32): void {
  store<u32>(at, load<u32>(at) + by);
}

function countCommand(): void {
  const counts = workspace + W_COUNTS + rowIndex() * ROW_COUNTS_BYTES;
  if (load<u32>(counts) == 0) {
    store<u8>(workspace + W_COUNTED + word(W_COUNTED_ROWS), u8(rowIndex()));
    increase(workspace + W_COUNTED_ROWS, 1);
  }
  increase(counts, 1);
  const first = hits + misses == 1 && (rowFlags & IS_SCRIPT) == 0 ? counts + 4 : counts + 12;
  increase(first, hits);
  increase(first + 4, misses);
}

/** Keeps the key of the costliest command for the slow log. */
function noteCostliest(): void {
  const work: u32 = 1 + spent + (argumentCount >> 2) + ((commandEnd - position) >> 9);
  if (work > word(W_COSTLIEST_WORK)) {
    setWord(W_COSTLIEST_WORK, work);
    setWord(W_COSTLIEST_ROW, rowIndex());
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

/** Stops, and describes the command that `admit` has just looked at. */
function stopBefore(outcome: u32): u32 {
  setWord(W_END, parsedEnd);
  setWord(W_COUNT, argumentsLeft);
  if (outcome == OUTCOME_MALFORMED || outcome == OUTCOME_NEEDS_LOGIN) replyProtocolError();
  else if (outcome != OUTCOME_INCOMPLETE && outcome != OUTCOME_INLINE) describeCommand(outcome);
  return stop(outcome);
}

function describeCommand(outcome: u32): void {
  const n = outcome == OUTCOME_UNKNOWN ? 0 : routingKey;
  setWord(W_COUNT, argumentCount);
  setWord(W_KEY_AT, argumentAt(n));
  setWord(W_KEY_LENGTH, argumentLength(n));
  setWord(W_SLOT, routingSlot());
}

/** Stops before a command that has run without any effect, unless its status is OUTCOME_UNKNOWN. */
function stopAtCurrent(outcome: u32): u32 {
  const status = word(W_DETAIL);
  dropReply();
  admit(position, 0);
  if (outcome == OUTCOME_STATUS) setWord(W_DETAIL, status);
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
  if (arena != commandArena) return stopAtCurrent(OUTCOME_NOT_NOW);
  takeResult();
  return stopAfter(outcome);
}

function stopAfter(outcome: u32): u32 {
  if (outcome != OUTCOME_FAILED) return stopAtCurrent(outcome);
  setWord(W_ROW, rowIndex());
  endCommand();
  return stop(outcome);
}
