/**
 * The batch of `serve`: admits the commands of the input, queues them, and runs and counts each. A
 * command whose first key is in another arena is forwarded to that arena's instance, in its turn.
 * So is a script to the host.
 */
import { resetBudget, spent } from "../base/workBudget";
import { nowMs } from "../memory/version";
import { RUN_FORWARDED, linked, send, takeFrom } from "./arenas";
import { hasMode, setWord, word, workspace } from "./context";
import { hits, misses, setLookups } from "./keyspace";
import {
  OUTCOME_DONE, OUTCOME_FOR_HOST, OUTCOME_NOT_NOW, OUTCOME_OTHER_NODE, OUTCOME_UNKNOWN_SLOT,
} from "./outcome";
import {
  ARGUMENT_BYTES, argumentAt, argumentCount, argumentLength, parseCommand, parsedEnd,
  reportArguments, selectCommand, storedCount,
} from "./parser";
import { keepReply, openReplies, replyBytes, takeReply } from "./reply";
import {
  ARGUMENTS_CAPACITY, checkCommand, hashKeys, keyArena, keySlot, prepare, report, routingSlot,
  runAlone, runStaged,
} from "./runner";
import {
  IS_INTERNAL, IS_SCRIPT, WRITES, firstKey, row, rowFlags, rowIndex, selectRow,
} from "./table";
import {
  MODE_CLUSTER, MODE_READS, MODE_SCRIPTS, MODE_WRITES, NO_KEY, ROW_COUNTS_BYTES,
  SLOT_RELAYED, WORK_SLICE, W_ARENA, W_ARGUMENTS, W_AT, W_BATCH, W_COSTLIEST_KEY_AT,
  W_COSTLIEST_KEY_LENGTH, W_COSTLIEST_ROW, W_COSTLIEST_WORK, W_COUNTED, W_COUNTED_ROWS, W_COUNTS,
  W_HITS, W_MISSES, W_REPLY_BYTES, W_ROW, W_SLOTS, W_STATUS, W_WORK, W_WRITTEN_SLOT,
} from "./workspace";

/**
 * Runs the script of W_ROW and W_TABLE as a transaction, and returns an outcome like `runAlone`. It
 * sets the words of the result, and writes the reply behind `replied` bytes of the outbox.
 */
@external("env", "evaluate")
declare function evaluate(slot: i32, arena: u32, replied: u32): u32;

const QUEUED_BYTES: u32 = offsetof<Queued>();
const BATCH_COMMANDS: u32 = 64;
/** Each command adds this share to the work that is left. None may do more than WORK_SLICE. */
const WORK_PER_COMMAND: u32 = 16;

/** An element of the array at W_BATCH: a parsed command, a `QueuedMulti` or a `QueuedForward`. */
@unmanaged
export class Queued {
  row: u32;
  /** The end of the command in the input. */
  end: u32;
  argumentsAt: u32;
  argumentCount: u16;
  arena: u16;

  @inline get isCommand(): bool {
    return this.row > 1;
  }

  @inline get isMulti(): bool {
    return this.row == 0;
  }

  /** The element that is `count` places further on. */
  @inline plus(count: i32): Queued {
    return changetype<Queued>(changetype<u32>(this) + count * QUEUED_BYTES);
  }
}

/** The start of the first command that has not run. */
export let position: u32 = 0;
export let workLeft: u32 = 0;
/** The end of the current command in the input, and the arena in which it runs. */
export let commandEnd: u32 = 0;
export let commandArena: u32 = 0;
/** The first unused element of the batch. */
export let batchEnd: Queued = changetype<Queued>(0);
/** The number of arguments that the batch has in the parser's table. */
export let usedArguments: u32 = 0;
let inputEnd: u32 = 0;
let servedMode: u32 = 0;

@inline
export function openInput(at: u32, end: u32, mode: u32, work: u32): void {
  position = at;
  inputEnd = end;
  servedMode = mode;
  workLeft = work;
}

/** Consumes a command, without a reply. */
@inline
export function skipTo(end: u32): void {
  position = end;
}

/**
 * Parses a command behind `used` arguments of the parser's table. Returns DONE if it may run here
 * now; see the table in `runner.ts`.
 */
export function admitForServe(at: u32, used: u32, isInMulti: bool = false): u32 {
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
    if (needed & MODE_WRITES) noteWrittenSlot(slot);
    if (slot < 0) return OUTCOME_NOT_NOW;
    const allowed = u32(load<u8>(workspace + W_SLOTS + slot));
    if (allowed == 0) return OUTCOME_UNKNOWN_SLOT;
    if (allowed == SLOT_RELAYED) return OUTCOME_OTHER_NODE;
    if ((allowed & needed) != needed) return OUTCOME_NOT_NOW;
  }
  return OUTCOME_DONE;
}

@inline
function noteWrittenSlot(slot: i32): void {
  const noted = word(W_WRITTEN_SLOT);
  setWord(W_WRITTEN_SLOT, slot >= 0 && (noted == 0 || noted == u32(slot + 1)) ? slot + 1 : -1);
}

@inline
export function batchStart(): Queued {
  return changetype<Queued>(workspace + W_BATCH);
}

@inline
export function clearBatch(): void {
  batchEnd = batchStart();
  usedArguments = 0;
}

@inline
export function mayAdmitMore(): bool {
  return parsedEnd != inputEnd && batchEnd != batchStart().plus(BATCH_COMMANDS);
}

@inline
export function hasRoomInBatch(elements: i32): bool {
  return changetype<u32>(batchEnd) <= changetype<u32>(batchStart().plus(BATCH_COMMANDS - elements));
}

/** Appends an element, which the caller fills. */
@inline
export function extendBatch(): Queued {
  const queued = batchEnd;
  batchEnd = queued.plus(1);
  return queued;
}

@inline
export function queueCommand(): void {
  hashKeys(true);
  const queued = extendBatch();
  queued.row = row;
  queued.end = parsedEnd;
  queued.argumentsAt = workspace + W_ARGUMENTS + usedArguments * ARGUMENT_BYTES;
  queued.argumentCount = u16(argumentCount);
  queued.arena = u16(keyArena);
  usedArguments += argumentCount;
}

@inline
export function selectQueued(queued: Queued): void {
  selectCommand(queued.argumentsAt, queued.argumentCount);
  commandArena = queued.arena;
  selectRow(queued.row);
  commandEnd = queued.end;
}

/** The work that the next `commands` may do together. */
@inline
export function grantWork(commands: u32): u32 {
  workLeft += commands * WORK_PER_COMMAND;
  return min<u32>(workLeft, WORK_SLICE);
}

@inline
export function runQueued(queued: Queued): u32 {
  selectQueued(queued);
  const work = grantWork(1);
  return rowFlags & IS_SCRIPT ? runScript(queued)
    : commandArena == word(W_ARENA) ? runAlone(work) : forward(queued, position, work, true);
}

@inline
export function runCommand(queued: Queued): u32 {
  const outcome = runQueued(queued);
  if (outcome != OUTCOME_DONE) return outcome;
  countCommand(rowIndex(), hits, misses, (rowFlags & IS_SCRIPT) == 0);
  endCommand(rowIndex(), commandEnd);
  return outcome;
}

function runScript(queued: Queued): u32 {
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
  // A script's work counts in the host's fair queue instead.
  workLeft += spent;
  return outcome;
}

/** Runs the command that starts at `at` in its arena. */
export function forward(queued: Queued, at: u32, work: u32, isAlone: bool): u32 {
  const table = queued.argumentsAt;
  send(commandArena, at, at, commandEnd - at);
  send(commandArena, table, table, argumentCount * ARGUMENT_BYTES);
  const outcome = call_indirect<u32>(
    linked(commandArena, RUN_FORWARDED), table, argumentCount, row, work, replyBytes(), isAlone,
  );
  takeResult();
  return outcome;
}

/** Runs the command of `forward`. The reply follows `replied` bytes, as in the serving arena. */
export function runForwarded(
  table: u32, count: u32, row: u32, work: u32, replied: u32, isAlone: bool,
): u32 {
  selectCommand(table, count);
  selectRow(row);
  openReplies(replied);
  return report(isAlone ? runAlone(work) : runStaged(work));
}

/** Continues from what the command's arena has reported, as if the command had run here. */
export function takeResult(): void {
  const words = workspace + W_STATUS;
  if (commandArena != word(W_ARENA)) takeFrom(commandArena, words, words, W_AT - W_STATUS);
  takeReply(commandArena, word(W_REPLY_BYTES));
  resetBudget(word(W_WORK));
  setLookups(word(W_HITS), word(W_MISSES));
}

/** Keeps the reply, and consumes the input up to `end`. */
@inline
export function endCommand(index: u32, end: u32): void {
  noteCostliest(index, end - position);
  keepReply();
  workLeft -= min<u32>(workLeft, spent);
  position = end;
}

@inline
function increase(at: u32, by: u32): void {
  store<u32>(at, load<u32>(at) + by);
}

/** Without `areOwn`, the lookups are those of the commands that it has run. */
export function countCommand(index: u32, found: u32, missing: u32, areOwn: bool): void {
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
function noteCostliest(index: u32, bytes: u32): void {
  const work: u32 = 1 + spent + (argumentCount >> 2) + (bytes >> 9);
  if (work > word(W_COSTLIEST_WORK)) {
    setWord(W_COSTLIEST_WORK, work);
    setWord(W_COSTLIEST_ROW, index);
    setWord(W_COSTLIEST_KEY_AT, argumentAt(firstKey));
    setWord(W_COSTLIEST_KEY_LENGTH, firstKey == 0 ? 0 : argumentLength(firstKey));
  }
}
