/**
 * Ends a transaction that may have used several arenas. Any instance can do that for all: it takes
 * each step of `commit.ts` in every arena before the next.
 */
import { H_GATE, L_COMMIT, L_NOW, laneAt } from "../base/layout";
import { STATUS_OUTCOME_UNKNOWN } from "../base/wire";
import { pin, unpin } from "../memory/epoch";
import { isDurable } from "../memory/quota";
import { isInStagingArea } from "../memory/stagingArea";
import { setClock } from "../memory/version";
import { areCutsKept } from "../table/consistentCut";
import { endKeyWrite } from "../table/keyLocks";
import { openOutbox } from "../commands/response";
import { TAKE_STEP, linked, takeFrom } from "./arenas";
import {
  COMMIT_FAILED, COMMIT_PAUSED, NEEDS_SECTION, adoptCommit, beginStoring, commit, commitOne,
  endStoring, enterSection, prepareCommit, release, seal, validate,
} from "./commit";
import {
  database, findWorkspace, hasMode, openLargeStagingArea, setMode, setWord, word, workspace,
} from "./context";
import {
  HAS_KEYS, HAS_REMOVALS, HAS_SEVERAL_KEYS, HAS_WRITES, OUTCOME_DONE, OUTCOME_STATUS,
} from "./outcome";
import { REPLY_BYTES } from "./reply";
import { beginTransaction, entries, isPinned, pause } from "./transaction";
import { MODE_EXCLUSIVE, W_ARENA, W_ARENAS, W_SEALED, W_STATUS } from "./workspace";

const PAUSE: u32 = 0;
const SEAL: u32 = 1;
const VALIDATE: u32 = 2;
const COMMIT_ONE: u32 = 3;
const PREPARE: u32 = 4;
const COMMIT: u32 = 5;
const RELEASE: u32 = 6;
const FORGET: u32 = 7;
const PIN_AGAIN: u32 = 8;
const ENTER_SECTION: u32 = 9;

/** A commit that lacks memory waits so many times, in case a pinned thread has been preempted. */
const COMMIT_PAUSES: u32 = 5000;
/** In the exclusive section only a sweep can be pinned. A durable database still waits as long. */
const SECTION_PAUSES: u32 = 100;
const PAUSE_NS: i64 = 1_000_000;

let sealedEnd: u32 = 0;

/** `flag` is the argument of the step's function. */
export function takeStep(step: u32, flag: bool): u32 {
  if (step == PAUSE) return pause();
  if (step == SEAL) return seal();
  if (step == VALIDATE) return entries == 0 ? OUTCOME_DONE : validate();
  if (step == COMMIT_ONE) return commitOne(flag);
  if (step == PREPARE) return prepareCommit(flag);
  if (step == COMMIT) return commit(flag);
  if (step == ENTER_SECTION) return enterSection();
  if (step == RELEASE) release();
  else if (step == FORGET) beginTransaction();
  else if (isPinned) pin();
  return OUTCOME_DONE;
}

@inline
function stepIn(arena: u32, step: u32, flag: bool): u32 {
  if (word(W_ARENAS) == 1) return takeStep(step, flag);
  return call_indirect<u32>(linked(arena, TAKE_STEP), step, flag);
}

/** For a step that returns an outcome, whose status it copies. */
function tryIn(arena: u32, step: u32, flag: bool): u32 {
  const outcome = stepIn(arena, step, flag);
  if (outcome == OUTCOME_STATUS && arena != word(W_ARENA)) {
    takeFrom(arena, workspace + W_STATUS, workspace + W_STATUS, 4);
  }
  return outcome;
}

/** In the arenas with keys, up to a failure. All lanes take one order, so none wait in a cycle. */
function tryInEach(step: u32, flag: bool): u32 {
  let outcome = OUTCOME_DONE;
  for (let at = workspace + W_SEALED; at != sealedEnd && outcome == OUTCOME_DONE; at += 2) {
    outcome = tryIn(load<u8>(at), step, flag);
  }
  return outcome;
}

/** Returns the sum of the results. */
function stepInAll(step: u32): u32 {
  let sum: u32 = 0;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) sum += stepIn(arena, step, false);
  return sum;
}

/** Like `pause`. */
export function pauseAll(): u32 {
  return word(W_ARENAS) == 1 ? pause() : stepInAll(PAUSE);
}

/** Like `validate`. */
export function validateAll(): u32 {
  if (word(W_ARENAS) == 1 && entries == 0) return OUTCOME_DONE;
  sealedEnd = workspace + W_SEALED;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++, sealedEnd += 2) {
    store<u8>(sealedEnd, u8(arena));
  }
  return tryInEach(VALIDATE, false);
}

/** Empties the staging areas, so that the next command starts a new transaction in any arena. */
@inline
export function forgetAll(): void {
  if (word(W_ARENAS) > 1) stepInAll(FORGET);
}

/**
 * Commits the transaction; see `prepareCommit` for `hasSlack`. Other lanes cannot use its keys
 * until `releaseAll`, which must follow, so what the caller publishes first has the order of the
 * commits. Only with `locksAll` is that so for a transaction without writes, or with only one key.
 */
export function finishAll(hasSlack: bool, locksAll: bool): u32 {
  let bits: u32 = 0;
  sealedEnd = workspace + W_SEALED;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) {
    const own = stepIn(arena, SEAL, false);
    store<u16>(sealedEnd, u16(arena | (own << 8)));
    sealedEnd += 2 * (own & HAS_KEYS);
    bits |= own & bits & HAS_KEYS ? own | HAS_SEVERAL_KEYS : own;
  }
  if (!locksAll && (bits & HAS_WRITES) == 0) {
    return bits & HAS_SEVERAL_KEYS ? tryInEach(VALIDATE, false) : OUTCOME_DONE;
  }
  if (!locksAll && (bits & HAS_SEVERAL_KEYS) == 0) return tryInEach(COMMIT_ONE, hasSlack);
  let outcome = tryInEach(PREPARE, hasSlack);
  const isExclusive = outcome == NEEDS_SECTION || hasMode(MODE_EXCLUSIVE);
  if (outcome == NEEDS_SECTION) {
    releaseAll();
    // The holder of a gate waits for this lane.
    pauseAll();
    outcome = tryInEach(ENTER_SECTION, false);
    if (outcome == OUTCOME_DONE) outcome = tryInEach(PREPARE, hasSlack);
  }
  return outcome == OUTCOME_DONE && (bits & HAS_WRITES) != 0 ? storeAll(isExclusive) : outcome;
}

function storeAll(isExclusive: bool): u32 {
  beginStoring();
  let outcome = commitAll(true);
  const pauses = isExclusive && !isDurable(database()) ? SECTION_PAUSES : COMMIT_PAUSES;
  for (let n: u32 = 0; outcome == COMMIT_PAUSED && n < pauses; n++) {
    sleep();
    // Another commit may be waiting for this lane's epoch in any arena.
    stepInAll(PIN_AGAIN);
    outcome = commitAll(false);
  }
  const isPartial = outcome == COMMIT_PAUSED || outcome == COMMIT_FAILED;
  // After the trap, lane recovery either finishes the commit or stops the node at the last cut.
  if (isPartial && isDurable(database()) && areCutsKept()) unreachable();
  endStoring();
  if (isPartial) setWord(W_STATUS, STATUS_OUTCOME_UNKNOWN);
  return isPartial ? OUTCOME_STATUS : outcome;
}

export function releaseAll(): void {
  // A lone command has written without the staging area.
  endKeyWrite();
  tryInEach(RELEASE, false);
}

function sleep(): void {
  atomic.wait<i32>(H_GATE, atomic.load<i32>(H_GATE), PAUSE_NS);
}

/** Removals come last, so that a RENAME which is cut short leaves a copy rather than nothing. */
function commitAll(isFirst: bool): u32 {
  for (let removals: u32 = 0; removals <= HAS_REMOVALS; removals += HAS_REMOVALS) {
    for (let at = workspace + W_SEALED; at != sealedEnd; at += 2) {
      if ((u32(load<u8>(at, 1)) & (HAS_WRITES | HAS_REMOVALS)) != (HAS_WRITES | removals)) continue;
      const outcome = tryIn(load<u8>(at), COMMIT, isFirst);
      if (outcome != OUTCOME_DONE) return outcome;
      isFirst = false;
    }
  }
  return OUTCOME_DONE;
}

/**
 * Stores this arena's remaining writes of a commit whose thread has died. The instance must be a
 * new one on that thread's lane, whose feed has room for them. Returns whether all are stored.
 */
export function redoCommit(database: u32): bool {
  findWorkspace();
  const dictionary = load<u32>(laneAt, L_COMMIT);
  if (dictionary == 0) return true;
  setMode(database);
  beginTransaction();
  if (!isInStagingArea(dictionary)) openLargeStagingArea();
  // By a later clock, a key could expire between the commit's check and its write.
  setClock(load<u64>(laneAt, L_NOW));
  openOutbox(REPLY_BYTES);
  adoptCommit(dictionary);
  let outcome = commit(false);
  for (let n: u32 = 0; outcome == COMMIT_PAUSED && n < COMMIT_PAUSES; n++) {
    sleep();
    outcome = commit(false);
  }
  unpin();
  return outcome == OUTCOME_DONE;
}
