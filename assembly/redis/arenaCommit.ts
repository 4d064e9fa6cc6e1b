/**
 * Ends a transaction that may have used several arenas. Any instance can do that for all: it takes
 * each step of `commit.ts` in every arena before the next.
 */
import { lane } from "../base/layout";
import { openGate } from "../memory/exclusiveSection";
import { TAKE_STEP, linked, takeFrom } from "./arenas";
import { commit, finish, prepareCommit, seal, validate } from "./commit";
import { hasMode, word, workspace } from "./context";
import { HAS_KEYS, HAS_REMOVALS, HAS_SEVERAL_KEYS, HAS_WRITES, OUTCOME_DONE } from "./outcome";
import { beginTransaction, entries, pause } from "./transaction";
import { MODE_EXCLUSIVE, W_ARENAS, W_DETAIL, W_SEALED } from "./workspace";

const PAUSE: u32 = 0;
const SEAL: u32 = 1;
const VALIDATE: u32 = 2;
const FINISH: u32 = 3;
const PREPARE: u32 = 4;
const COMMIT: u32 = 5;
const OPEN_GATE: u32 = 6;
const FORGET: u32 = 7;

/** `flag` is the argument of the step's function. An arena without keys returns 0, or DONE. */
export function takeStep(step: u32, flag: bool): u32 {
  if (step == PAUSE) return pause();
  if (entries == 0) return 0;
  if (step == SEAL) return seal();
  if (step == VALIDATE) return validate();
  if (step == FINISH) return finish(flag);
  if (step == PREPARE) return prepareCommit(flag);
  if (step == COMMIT) return commit(flag);
  if (step == OPEN_GATE) openGate(lane);
  else beginTransaction();
  return OUTCOME_DONE;
}

@inline
function stepIn(arena: u32, step: u32, flag: bool): u32 {
  return call_indirect<u32>(linked(arena, TAKE_STEP), step, flag);
}

/** For a step that returns an outcome, whose detail it copies. */
function tryIn(arena: u32, step: u32, flag: bool): u32 {
  const outcome = stepIn(arena, step, flag);
  if (outcome != OUTCOME_DONE) takeFrom(arena, workspace + W_DETAIL, workspace + W_DETAIL, 4);
  return outcome;
}

/** Stops at a failure. All lanes take the arenas in one order, so none wait for each other. */
function tryInEach(step: u32, flag: bool): u32 {
  let outcome = OUTCOME_DONE;
  for (let arena: u32 = 0; arena < word(W_ARENAS) && outcome == OUTCOME_DONE; arena++) {
    outcome = tryIn(arena, step, flag);
  }
  return outcome;
}

/** Like `pause`. */
export function pauseAll(): u32 {
  if (word(W_ARENAS) == 1) return pause();
  let operations: u32 = 0;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) {
    operations += stepIn(arena, PAUSE, false);
  }
  return operations;
}

/** Like `validate`. */
export function validateAll(): u32 {
  return tryInEach(VALIDATE, false);
}

/** Empties the stages, so that the next command starts a new transaction in any arena. */
@inline
export function forgetAll(): void {
  if (word(W_ARENAS) > 1) tryInEach(FORGET, false);
}

/** Like `finish`. */
export function finishAll(hasSlack: bool): u32 {
  if (word(W_ARENAS) == 1) return finish(hasSlack);
  let bits: u32 = 0;
  for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) {
    const own = stepIn(arena, SEAL, false);
    store<u8>(workspace + W_SEALED + arena, u8(own));
    bits |= own & bits & HAS_KEYS ? own | HAS_SEVERAL_KEYS : own;
  }
  if ((bits & HAS_SEVERAL_KEYS) == 0) return tryInEach(FINISH, hasSlack);
  if ((bits & HAS_WRITES) == 0) return validateAll();
  // A lane that waits for a gate must not keep others from entering elsewhere.
  pauseAll();
  let outcome = tryInEach(PREPARE, hasSlack);
  if (outcome == OUTCOME_DONE) outcome = commitAll();
  if (!hasMode(MODE_EXCLUSIVE)) tryInEach(OPEN_GATE, false);
  return outcome;
}

/** Removals come last, so that a RENAME which is cut short leaves a copy rather than nothing. */
function commitAll(): u32 {
  let isFirst = true;
  for (let removals: u32 = 0; removals <= HAS_REMOVALS; removals += HAS_REMOVALS) {
    for (let arena: u32 = 0; arena < word(W_ARENAS); arena++) {
      const bits = u32(load<u8>(workspace + W_SEALED + arena));
      if ((bits & (HAS_WRITES | HAS_REMOVALS)) != (HAS_WRITES | removals)) continue;
      const outcome = tryIn(arena, COMMIT, isFirst);
      if (outcome != OUTCOME_DONE) return outcome;
      isFirst = false;
    }
  }
  return OUTCOME_DONE;
}
