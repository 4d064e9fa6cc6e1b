/**
 * The circumstances of the running command, its budget of work, and the way to end it early.
 *
 * AssemblyScript has no exceptions, so `interrupt` has the host throw one through the core, like
 * `longjmp`. The host then calls `recover`. No change of the store may be in progress meanwhile.
 */
import { DATABASES } from "../base/database";
import {
  H_LARGE_STAGING_BYTES, H_WORKSPACES_AT, WORKSPACE_BYTES, lane, lanes,
} from "../base/layout";
import { chargeBudget, resetBudget, spent } from "../base/workBudget";
import { allocateTemporary, openOwnStagingArea, openStagingArea } from "../memory/stagingArea";
import { hasPreparedRecord } from "../table/feed";
import {
  OUTCOME_FAILED, OUTCOME_OVER_BUDGET, OUTCOME_REFUSED, OUTCOME_STAGING_FULL, OUTCOME_STATUS,
} from "./outcome";
import {
  MODE_EXCLUSIVE, MODE_IN_TURN, WORK_SLICE, W_STAGING_BYTES_MAX, W_STATUS,
} from "./workspace";

/** Never returns. */
@external("env", "unwind")
declare function unwind(): void;

export let workspace: u32 = 0;
let mode: u32 = 0;
/** The reason of the last `interrupt`. */
export let interruption: u32 = 0;
/** In the units of `workBudget.ts`. */
let workLimit: u32 = 0;
/** Where the running command has written. Only the debug build sets these, for its assertions. */
let hasStored: bool = false;
export let hasStaged: bool = false;

export function findWorkspace(): void {
  workspace = load<u32>(H_WORKSPACES_AT) + lane * WORKSPACE_BYTES;
}

@inline
export function word(offset: u32): u32 {
  return load<u32>(workspace + offset);
}

@inline
export function setWord(offset: u32, value: u32): void {
  store<u32>(workspace + offset, value);
}

@inline
export function setMode(bits: u32): void {
  mode = bits;
}

@inline
export function hasMode(bits: u32): bool {
  return (mode & bits) != 0;
}

@inline
export function database(): u32 {
  return mode & (DATABASES - 1);
}

export function clearStagingArea(): void {
  if (hasMode(MODE_EXCLUSIVE)) openLargeStagingArea();
  else openOwnStagingArea();
}

export function openLargeStagingArea(): void {
  const bytes = min<u32>(load<u32>(H_LARGE_STAGING_BYTES), word(W_STAGING_BYTES_MAX));
  openStagingArea(load<u32>(H_WORKSPACES_AT) + lanes * WORKSPACE_BYTES, bytes & ~7);
}

@inline
export function noteWrite(isStaged: bool): void {
  if (ASC_NO_ASSERT) return;
  if (isStaged) hasStaged = true;
  else hasStored = true;
}

@inline
export function noteCommandEnd(): void {
  if (!ASC_NO_ASSERT) hasStored = hasStaged = false;
}

/** Ends the command with an outcome. The host relies on it having had no effect. */
export function interrupt(outcome: u32): void {
  if (!ASC_NO_ASSERT) {
    assert(!hasStored && !hasPreparedRecord());
    // After these two, a transaction goes on, and would commit what the command has staged.
    assert(!hasStaged || (outcome != OUTCOME_FAILED && outcome != OUTCOME_REFUSED));
  }
  noteCommandEnd();
  interruption = outcome;
  unwind();
}

/** Ends the command, and its whole request, with a status. */
export function refuseWithStatus(status: u32): void {
  setWord(W_STATUS, status);
  interrupt(OUTCOME_STATUS);
}

@inline
export function startBudget(units: u32): void {
  resetBudget();
  workLimit = units;
}

/** A command that has written to the store must not be interrupted, or it would be repeated. */
@inline
export function liftBudget(): void {
  workLimit = u32.MAX_VALUE;
}

/** Charges for work that is about to be done. Four units are about a microsecond. */
@inline
export function charge(units: u32): void {
  chargeBudget(units);
  if (spent > workLimit) interrupt(OUTCOME_OVER_BUDGET);
}

@inline
export function hasBudgetFor(units: u32): bool {
  return spent + units <= workLimit;
}

/** For work that charges for itself, but cannot be interrupted: checks that `units` are left. */
export function requireBudget(units: u32): void {
  if (!hasBudgetFor(units)) interrupt(OUTCOME_OVER_BUDGET);
}

/** For such work that no budget may refuse: checks that it is short, or that it has a turn. */
export function requireTurn(units: u32): void {
  if (units > WORK_SLICE && !hasMode(MODE_IN_TURN)) interrupt(OUTCOME_OVER_BUDGET);
}

/** Charges for copying or comparing bytes. */
@inline
export function chargeBytes(bytes: u32): void {
  charge(bytes >> 9);
}

/** Checks the result of an allocation in the staging area. */
@inline
export function allocated(at: u32): u32 {
  if (at == 0) interrupt(OUTCOME_STAGING_FULL);
  return at;
}

/** Memory for `count` objects until the command ends. It is not zeroed. */
export function temporary(count: u32, bytes: u32 = 1): u32 {
  return allocated(allocateTemporary(u64(count) * bytes));
}
