/** Checks that the explorer finds bugs, using a core whose compare-and-swap is not atomic. */
import { expect, test } from 'vitest';
import { coreText } from './cores.js';
import { Explorer, Failure } from './explorer.js';
import { instrument } from './instrument.js';
import type { Scenario } from './scenario.js';
import { SCENARIOS } from './scenarios/all.js';

const SWAP = /i64\.atomic\.rmw\.cmpxchg(?: offset=(\d+))?$/gm;

/** One memory access per line, as `instrument` requires. */
const TORN_SWAP = `(func $torn (param $at i32) (param $old i64) (param $new i64) (param $offset i32)
  (result i64) (local $found i64)
  (local.tee $at (i32.add (local.get $at) (local.get $offset)))
  i64.atomic.load
  local.set $found
  (i64.eq (local.get $found) (local.get $old))
  if
    (local.get $at) (local.get $new)
    i64.atomic.store
  end
  local.get $found)`;

function tornCore(): WebAssembly.Module {
  const text = coreText('release').replace(SWAP, (_, at = 0) => `i32.const ${at} call $torn`);
  const mutated = text.replace(/\)\s*$/, () => `${TORN_SWAP}\n)`);
  return instrument(mutated, 0);
}

function failureOf(search: () => void): Failure | undefined {
  try {
    search();
    return undefined;
  } catch (error) {
    if (error instanceof Failure) return error;
    throw error;
  }
}

/**
 * The message without call intervals, which differ in a replay because it knows fewer conflicts.
 */
const messageOf = (failure?: Failure) => failure?.message.replace(/\[\d+, \d+\]/g, '');

test('finds a non-atomic CAS with one preemption and replays the failure', () => {
  const core = tornCore();
  const scenario = SCENARIOS.find(({ name }) => name === 'insert against insert') as Scenario;
  const explorer = new Explorer(core, scenario);
  expect(failureOf(() => explorer.enumerate(0))).toBeUndefined();
  const found = failureOf(() => explorer.enumerate(2));
  expect(found?.schedule).toHaveLength(1);
  const again = failureOf(() => new Explorer(core, scenario).replay(found?.schedule ?? []));
  expect(messageOf(again)).toBe(messageOf(found));
});
