/**
 * A transaction that `serve` has received whole. The commands from MULTI to EXEC join a batch if
 * all of them do. They get one attempt: after an error, a conflict or a wait nothing is stored, and
 * `serve` stops at MULTI for the host.
 */
import { STATUS_OUTCOME_UNKNOWN } from "../base/wire";
import { resetBudget, spent } from "../base/workBudget";
import { EVENTS_ALL, hasEvents } from "../table/events";
import { finishAll, forgetAll, releaseAll } from "./arenaCommit";
import { isWord } from "./arguments";
import {
  Queued, admitForServe, commandArena, countCommand, endCommand, extendBatch, forward, grantWork,
  mayAdmitMore, queueCommand, selectQueued, usedArguments,
} from "./commandBatch";
import { hasMode, word } from "./context";
import { commitEvents } from "./events";
import { hits, misses, setLookups } from "./keyspace";
import { OUTCOME_DONE, OUTCOME_FOR_HOST, OUTCOME_NOT_NOW, OUTCOME_STATUS } from "./outcome";
import { argumentCount, parsedEnd } from "./parser";
import { appendText, keepReply, openReplies, replyArray, replyBytes, replyOk } from "./reply";
import { keySlot, routingSlot, runStaged } from "./runner";
import { BLOCKS, GROWS, IS_SCRIPT, rowFlags, rowIndex } from "./table";
import { beginTransaction } from "./transaction";
import { MODE_CLUSTER, MODE_MULTI, NO_KEY, W_ARENA, W_ROW_COUNT, W_STATUS } from "./workspace";

/** A longer transaction could exceed one of the host's limits on its queue. */
const MULTI_BYTES_MAX: u32 = 16 << 10;

/** Precedes its commands in the batch. The size and the first two fields are those of `Queued`. */
@unmanaged
export class QueuedMulti {
  /** Always 0. */
  row: u32;
  /** The ends of MULTI and of EXEC in the input. */
  end: u32;
  execEnd: u32;
  /** The number of commands between MULTI and EXEC. */
  count: u32;

  @inline get first(): Queued {
    return changetype<Queued>(this).plus(1);
  }

  @inline get last(): Queued {
    return changetype<Queued>(this).plus(this.count);
  }
}

export let isMultiRunning: bool = false;
/** The bytes of the replies that precede the running MULTI. */
let repliedBeforeMulti: u32 = 0;

/** MULTI and EXEC are counted like two rows after the last. */
@inline
function multiRow(): u32 {
  return word(W_ROW_COUNT);
}

@inline
export function execRow(): u32 {
  return multiRow() + 1;
}

/** For an outcome of `admitForServe`: whether the command is this name alone. */
function isBare(outcome: u32, name: string): bool {
  return outcome == OUTCOME_FOR_HOST && argumentCount == 1 && isWord(0, name);
}

@inline
export function isMulti(outcome: u32): bool {
  return hasMode(MODE_MULTI) && isBare(outcome, "MULTI");
}

@inline
export function isExec(outcome: u32): bool {
  return isBare(outcome, "EXEC");
}

/** Queues the commands up to EXEC. Returns false unless they can all run here, at once. */
export function queueMulti(): bool {
  assert(offsetof<QueuedMulti>() == offsetof<Queued>());
  const multi = changetype<QueuedMulti>(extendBatch());
  multi.row = 0;
  multi.end = parsedEnd;
  let slot = NO_KEY;
  for (let count: u32 = 0; mayAdmitMore() && parsedEnd - multi.end <= MULTI_BYTES_MAX; count++) {
    const outcome = admitForServe(parsedEnd, usedArguments, true);
    if (outcome != OUTCOME_DONE) {
      multi.execEnd = parsedEnd;
      multi.count = count;
      return count != 0 && isExec(outcome);
    }
    if (argumentCount == 0 || keySlot == NO_KEY || (rowFlags & (IS_SCRIPT | BLOCKS)) != 0) break;
    if (hasMode(MODE_CLUSTER) && count != 0 && routingSlot() != slot) break;
    slot = routingSlot();
    queueCommand();
  }
  return false;
}

export function runMulti(multi: QueuedMulti): u32 {
  isMultiRunning = true;
  repliedBeforeMulti = replyBytes();
  replyOk();
  for (let n: u32 = 0; n < multi.count; n++) appendText("+QUEUED\r\n");
  const repliedBeforeExec = replyBytes();
  replyArray(multi.count);
  const outcome = runTogether(multi, grantWork(multi.count));
  const isPartial = outcome == OUTCOME_STATUS && word(W_STATUS) == STATUS_OUTCOME_UNKNOWN;
  if (outcome != OUTCOME_DONE && !isPartial) return outcome;
  isMultiRunning = false;
  countWithoutLookups(multiRow());
  // Backwards, so that the first command stays selected and gives the slow log its key.
  for (let queued = multi.last; !queued.isMulti; queued = queued.plus(-1)) {
    selectQueued(queued);
    countWithoutLookups(rowIndex());
  }
  // What has been stored in part must not be repeated, so the host only gets to fail the EXEC.
  if (isPartial) openReplies(repliedBeforeExec);
  else countCommand(execRow(), hits, misses, false);
  endCommand(execRow(), isPartial ? multi.last.end : multi.execEnd);
  return outcome;
}

@inline
function countWithoutLookups(index: u32): void {
  countCommand(index, 0, 0, false);
}

/** Like `runAlone`, for several queued commands. It leaves the sums of their work and lookups. */
function runTogether(multi: QueuedMulti, work: u32): u32 {
  let used: u32 = 0, found: u32 = 0, missing: u32 = 0, flags: u32 = 0;
  beginTransaction();
  for (let n: u32 = 0; n < multi.count; n++) {
    const queued = multi.first.plus(n);
    if (used > work) return OUTCOME_NOT_NOW;
    keepReply();
    selectQueued(queued);
    if (commandArena == word(W_ARENA)) runStaged(work - used);
    else forward(queued, queued.plus(-1).end, work - used, false);
    used += spent;
    found += hits;
    missing += misses;
    flags |= rowFlags;
  }
  const outcome = finishAll((flags & GROWS) == 0, false);
  if (outcome == OUTCOME_DONE && hasEvents(EVENTS_ALL)) commitEvents();
  releaseAll();
  forgetAll();
  resetBudget(used);
  setLookups(found, missing);
  return outcome;
}

/** Takes back the replies of the running MULTI, which the host is to repeat. */
export function abandonMulti(): void {
  openReplies(repliedBeforeMulti);
  isMultiRunning = false;
}
