/** The short version of `npm run faults -- crash`, and checks that the suite can fail. */

import { expect, test } from 'vitest';
import { effort, seed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { withTitles } from '../suite.js';
import { checkPrefix, emptyResults, KeyOracle, type Results, recordVerdict } from './oracle.js';
import {
  isClean,
  type RunOptions,
  runScenario,
  SCENARIOS,
  type Scenario,
} from './scenarios/index.js';
import { simulatePowerLoss } from './scenarios/simulatedPowerLoss.js';

/** The counts in CI, where they are more than 1. */
const CI_COUNTS: Readonly<Record<string, number>> = {
  torn: 100,
  device: 2,
  'kill-encrypted': 2,
};
/** The share of each scenario's small count that the nightly set runs. */
const NIGHTLY_SHARE = 0.34;
/** A prime, so that the sample does not fall in step with a repeating sequence of calls. */
const stride = bySet({ ci: 23, nightly: 1 });

/** A nightly scenario has a kind of fault that another one has too. */
const TITLES = [
  'torn',
  'device',
  'off-at-calls',
  'kill-always',
  'kill-everysec',
  'kill-never',
  'kill-tier',
  'power-always',
  'kill-live @nightly',
  'error-at-calls @nightly',
  'outgrown @nightly',
  'kill-encrypted @nightly',
  'kill-at-calls @nightly',
  'kill-live-tier @nightly',
  'power-everysec @nightly',
  'power-never @nightly',
];

function countOf({ name, minCount = 1, small }: Scenario): number {
  const nightly = Math.max(minCount, small * NIGHTLY_SHARE);
  return Math.ceil(effort * bySet({ ci: CI_COUNTS[name] ?? 1, nightly }));
}

/** The nightly set restarts a node a hundred times in one test. */
const LIMIT = { timeout: bySet({ ci: 600_000, nightly: 1_800_000 }) };

for (const [title, scenario] of withTitles(SCENARIOS, TITLES)) {
  test(`the data log survives ${title}`, LIMIT, async () => {
    const results = await runScenario(scenario, { seed, count: countOf(scenario), stride });
    if (results === undefined) return;
    const again = `npm run faults -- crash --scenario ${scenario.name} --small --seed ${seed}`;
    const problems = results.problems.slice(0, 20).join('\n');
    expect(isClean(results), `${problems}\nreproduce with: ${again}`).toBe(true);
  });
}

/** The lost, stale and failed counts when a key holds `found` after a crash. */
function told(found: string | undefined, sinceCrash: number, allowedMs = 0): unknown {
  const oracle = new KeyOracle('key');
  oracle.send('1').acknowledge();
  oracle.send('2').acknowledge();
  oracle.send('3');
  oracle.send('4').reject();
  const results = emptyResults();
  recordVerdict(results, 'key', oracle.check(found), performance.now() + sinceCrash, allowedMs);
  return [results.lost, results.stale, results.failed];
}

test('the oracle detects lost, stale and phantom values', () => {
  expect(told('3', 0)).toEqual([0, 0, 0]);
  expect(told('2', 0)).toEqual([0, 0, 0]);
  expect(told('1', 0)).toEqual([0, 1, 0]);
  expect(told(undefined, 0)).toEqual([1, 0, 0]);
  expect(told('4', 0)).toEqual([0, 0, 1]);
  expect(told('1', 800, 1000)).toEqual([0, 0, 0]);
  expect(told('1', 1200, 1000)).toEqual([0, 1, 0]);
  // Acknowledged after the crash began, but before the node exited.
  expect(told('1', -5)).toEqual([0, 1, 0]);
});

test('a write sent after a lost write must also be lost', () => {
  const results = emptyResults();
  const told = { kind: 'ok', key: 'a' } as const;
  checkPrefix(results, [
    { ...told, foundMs: 20 },
    { kind: 'lost', key: 'b', lostMs: 20 },
  ]);
  expect(results.problems).toEqual([]);
  checkPrefix(results, [
    { ...told, foundMs: 25 },
    { kind: 'lost', key: 'b', lostMs: 20 },
  ]);
  expect(results.problems).toEqual(['a holds a value sent 5 ms after a lost write']);
});

test('an evicted key may be absent and reappear, but never with an older value', () => {
  const oracle = new KeyOracle('key', 'old');
  oracle.send('1').acknowledge();
  oracle.send('2');
  expect(oracle.check(undefined, true).kind).toBe('ok');
  expect(oracle.check(undefined).kind).toBe('phantom');
  for (const [found, kind] of [
    ['1', 'ok'],
    ['2', 'ok'],
    ['old', 'phantom'],
  ] as const) {
    const again = new KeyOracle('key', 'old');
    again.send('1').acknowledge();
    again.send('2');
    again.check(undefined, true);
    expect(again.check(found, true).kind).toBe(kind);
  }
});

test('detects a disk that ignores fsync @nightly', async () => {
  const results = await simulatePowerLoss({ seed, patterns: 1, stride, syncWorks: false });
  expect(results.problems.length).toBeGreaterThan(10);
});

test('a deleted key that reappears is stale', () => {
  const oracle = new KeyOracle('key', 'old');
  oracle.send(undefined).acknowledge();
  expect(oracle.check('old').kind).toBe('stale');
  expect(oracle.check('old').kind).toBe('ok');
});

test('a run without a fault fails, as does an unsupported machine', async () => {
  const idle = { name: 'idle', small: 1, large: 1, run: async () => emptyResults() };
  const amount = { seed, count: 1 };
  expect((await runScenario(idle, amount))?.problems).toEqual(['no fault fired']);
  const results = { ...emptyResults(), faultsFired: 1 };
  const unchecked = await runScenario({ ...idle, run: async () => results }, amount);
  expect(unchecked?.problems).toEqual(['nothing was checked']);
  const unsupported = await runScenario({ ...idle, problem: () => 'no disk' }, amount);
  expect(unsupported?.failed).toBe(process.env.ORLOP_ALLOW_SKIP === '1' ? undefined : 1);
});

test('an inconclusive run is retried with the next seeds', async () => {
  const proof = { ...emptyResults(), acked: 1, checks: 1, faultsFired: 1 };
  const lastOf = async (last: Results): Promise<unknown> => {
    const seeds: number[] = [];
    const run = async ({ seed }: RunOptions): Promise<Results> => {
      return seeds.push(seed) < 3 ? { ...proof, acked: 0 } : last;
    };
    const scenario = { name: 'idle', small: 1, large: 1, run };
    return [await runScenario(scenario, { seed: 7, count: 1 }), seeds];
  };
  expect(await lastOf(proof)).toEqual([proof, [7, 8, 9]]);
  expect(await lastOf({ ...proof, lost: 1, acked: 0 })).toMatchObject([{ lost: 1 }, [7, 8, 9]]);
});
