/**
 * Ends a transaction that may have used several arenas. Any instance can do that for all: it takes
 * each step of `commit.ts` in every arena before the next.
 */
import { lane } from "../base/layout";
import { openGate } from "../memory/exclusiveSection";
import { endDurableBatch } from "../table/consistentCut";
import { TAKE_STEP, linked, takeFrom } from "./arenas";
import { beginCommit, commit, finish, prepareCommit, seal, validate } from "./commit";
import { hasMode, word, workspace } from "./context";
import {
  HAS_KEYS, HAS_REMOVALS, HAS_SEVERAL_KEYS, HAS_WRITES, OUTCOME_CONFLICT, OUTCOME_DONE,
  OUTCOME_STATUS,
} from "./outcome";
import { beginTransaction, entries, pause } from "./transaction";
import { MODE_EXCLUSIVE, W_ARENAS, W_SEALED, W_STATUS } from "./workspace";

const PAUSE: u32 = 0;
const SEAL: u32 = 1;
const VALIDATE: u32 = 2;
const FINISH: u32 = 3;
const PREPARE: u32 = 4;
const COMMIT: u32 = 5;
const OPEN_GATE: u32 = 6;
const FORGET: u32 = 7;
const PREPARE_AT_ONCE: u32 = 8;

let sealedEnd: u32 = 0;

/** `flag` is the argument of the step's function. */
export function takeStep(step: u32, flag: bool): u32 {
  if (step == PAUSE) return pause();
  if (step == SEAL) return seal();
  if (step == VALIDATE) return entries == 0 ? OUTCOME_DONE : validate();
  if (step == FINISH) return finish(flag);
  if (step == PREPARE || step == PREPARE_AT_ONCE) return prepareCommit(flag, step == PREPARE);
  if (step == COMMIT) return commit(flag);
  if (step == OPEN_GATE) openGate(lane);
  else beginTransaction();
  return OUTCOME_DONE;
}

@inline
function stepIn(arena: u32, step: u32, flag: bool): u32 {
  return call_indirect<u32>(linked(arena, TAKE_STEP), step, flag);
}

/** For a step that returns an outcome, whose status it copies. */
function tryIn(arena: u32, step: u32, flag: bool): u32 {
  const outcome = stepIn(arena, step, flag);
  if (outcome == OUTCOME_STATUS) takeFrom(arena, workspace + W_STATUS, workspace + W_STATUS, 4);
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

/** Like `finish`. */
export function finishAll(hasSlack: bool): u32 {
  if (word(W_ARENAS) == 1) return finish(hasSlack);
  let bits: u32 = 0;
  sealedEnd = workspace + W_SEALED;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) {
    const own = stepIn(arena, SEAL, false);
    store<u16>(sealedEnd, u16(arena | (own << 8)));
    sealedEnd += 2 * (own & HAS_KEYS);
    bits |= own & bits & HAS_KEYS ? own | HAS_SEVERAL_KEYS : own;
  }
  if ((bits & HAS_SEVERAL_KEYS) == 0) return tryInEach(FINISH, hasSlack);
  if ((bits & HAS_WRITES) == 0) return tryInEach(VALIDATE, false);
  let outcome = tryInEach(PREPARE_AT_ONCE, hasSlack);
  if (outcome == OUTCOME_CONFLICT) {
    // A lane that waits for a gate must not keep others from entering elsewhere.
    pauseAll();
    outcome = tryInEach(PREPARE, hasSlack);
  }
  if (outcome == OUTCOME_DONE) {
    const isBatch = beginCommit();
    outcome = commitAll();
    if (isBatch) endDurableBatch();
  }
  if (!hasMode(MODE_EXCLUSIVE)) tryInEach(OPEN_GATE, false);
  return outcome;
}

/** Removals come last, so that a RENAME which is cut short leaves a copy rather than nothing. */
function commitAll(): u32 {
  let isFirst = true;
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
