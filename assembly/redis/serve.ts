/**
 * Runs the commands that a socket has received, each as a transaction of its own, until one needs
 * the host. It parses a batch (`commandBatch.ts`), prefetches all its keys, and only then runs it.
 * For the commands from MULTI to EXEC, see `multi.ts`; for those of other nodes, `forwardList.ts`.
 */
import { resetBudget, spent } from "../base/workBudget";
import { pauseAll } from "./arenaCommit";
import {
  Queued, admitForServe, batchEnd, batchStart, clearBatch, commandArena, commandEnd, endCommand,
  mayAdmitMore, openInput, position, queueCommand, runCommand, skipTo, takeResult,
  usedArguments, workLeft,
} from "./commandBatch";
import { makeRoom } from "./commit";
import { hasMode, interruption, setMode, setWord } from "./context";
import {
  QueuedForward, admitForForward, openForwardList, queueForward, runForward,
} from "./forwardList";
import {
  QueuedMulti, abandonMulti, execRow, isExec, isMulti, isMultiRunning, queueMulti, runMulti,
} from "./multi";
import {
  OUTCOME_CLEANED, OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_FORWARD, OUTCOME_FOR_HOST,
  OUTCOME_INCOMPLETE, OUTCOME_INLINE, OUTCOME_MALFORMED, OUTCOME_MORE, OUTCOME_NEEDS_LOGIN,
  OUTCOME_NOT_NOW, OUTCOME_WAIT,
} from "./outcome";
import {
  argumentAt, argumentCount, argumentLength, argumentsLeft, parseArguments, parsedEnd,
  replyProtocolError,
} from "./parser";
import { REPLY_BYTES_ENOUGH, dropReply, openReplies, replyBytes } from "./reply";
import { isServing, prefetchKeys, prepare, report, routingKey, routingSlot } from "./runner";
import { rowIndex } from "./table";
import {
  MODE_FORWARDS, MODE_LOCAL_READS, WORK_SLICE, W_AT, W_COUNT, W_END, W_KEY_AT, W_KEY_LENGTH, W_ROW,
  W_SLOT, W_WORK,
} from "./workspace";

/**
 * Runs commands from `at` on, and returns why it has stopped. The replies start at the outbox.
 * Together, the commands may do `work` units beyond their own share; W_WORK has the rest.
 */
export function serve(at: u32, end: u32, mode: u32, work: u32, now: f64): u32 {
  prepare(mode, now, true);
  openReplies(0);
  resetBudget();
  openInput(at, end, mode, work);
  if (hasMode(MODE_FORWARDS | MODE_LOCAL_READS)) openForwardList();
  while (position != end) {
    if (hasDoneEnough()) return stop(OUTCOME_MORE);
    let outcome = admit(position, 0);
    const isQueued = outcome == OUTCOME_DONE || outcome == OUTCOME_FORWARD || isMulti(outcome);
    if (!isQueued) return stopBefore(outcome);
    // An empty array gets no reply.
    if (argumentCount == 0) skipTo(parsedEnd);
    else if ((outcome = runBatch(fillBatch(outcome))) != OUTCOME_DONE) return stopAfter(outcome);
  }
  return stop(OUTCOME_DONE);
}

@inline
function admit(at: u32, used: u32): u32 {
  const outcome = admitForServe(at, used);
  if (outcome == OUTCOME_DONE || !hasMode(MODE_FORWARDS | MODE_LOCAL_READS)) return outcome;
  return admitForForward(outcome);
}

/** After a long script, the host has to read the clock again. */
@inline
function hasDoneEnough(): bool {
  return replyBytes() >= REPLY_BYTES_ENOUGH || spent > WORK_SLICE;
}

/** Queues the command just parsed, and what may follow it. Returns the end of the batch. */
function fillBatch(outcome: u32): Queued {
  clearBatch();
  while (true) {
    const end = batchEnd;
    if (outcome == OUTCOME_DONE && argumentCount != 0) queueCommand();
    else if (outcome == OUTCOME_FORWARD) {
      if (!queueForward()) return end;
    } else if (!isMulti(outcome) || !queueMulti()) return end;
    if (!mayAdmitMore()) return batchEnd;
    outcome = admit(parsedEnd, usedArguments);
  }
}

function runBatch(end: Queued): u32 {
  prefetchKeys();
  // The batch is empty if it would start with a MULTI that is left to the host.
  if (end == batchStart()) return OUTCOME_FOR_HOST;
  for (let queued = batchStart(); queued != end; queued = queued.plus(1)) {
    let outcome: u32;
    if (queued.isCommand) outcome = runCommand(queued);
    else if (!queued.isMulti) {
      const listed = changetype<QueuedForward>(queued);
      outcome = runForward(listed);
      queued = queued.plus(listed.hasLocalPart);
    } else {
      const multi = changetype<QueuedMulti>(queued);
      outcome = runMulti(multi);
      queued = multi.last;
    }
    if (outcome != OUTCOME_DONE) return outcome;
    if (hasDoneEnough()) break;
  }
  pauseAll();
  return OUTCOME_DONE;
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
  if (isMultiRunning) {
    abandonMulti();
    outcome = OUTCOME_FOR_HOST;
  }
  dropReply();
  if (isExec(admitForServe(position, 0))) setWord(W_ROW, execRow());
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
  if (arena != commandArena || isMultiRunning) return stopAtCurrent(OUTCOME_NOT_NOW);
  takeResult();
  return stopAfter(outcome);
}

function stopAfter(outcome: u32): u32 {
  if (outcome != OUTCOME_FAILED || isMultiRunning) return stopAtCurrent(outcome);
  setWord(W_ROW, rowIndex());
  endCommand(rowIndex(), commandEnd);
  return stop(outcome);
}
