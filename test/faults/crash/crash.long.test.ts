/** The small numbers of what `npm run test:crash` runs in full. */
import { expect, test } from 'vitest';
import { effort, seed } from '../../support/seed.js';
import { byTier } from '../../support/tier.js';
import { book, bookOrder, emptyTally, KeyOracle, type Tally } from './oracle.js';
import { type Amount, isClean, runScenario, SCENARIOS } from './scenarios/index.js';
import { goOff } from './scenarios/off.js';

/** One scenario for each way to fail, with its count. */
const IN_CI: Readonly<Record<string, number>> = {
  torn: 100,
  device: 2,
  'off-at-calls': 1,
  'kill-always': 8,
  'kill-encrypted': 2,
  'kill-tier': 2,
  'kill-at-calls': 2,
  'kill-live': 1,
  'power-always': 1,
};
/** The share of each scenario's small count that the nightly tier runs. */
const NIGHTLY_SHARE = 0.34;

const scenarios = SCENARIOS.map((scenario) => {
  const nightly = Math.max(scenario.least ?? 1, scenario.small * NIGHTLY_SHARE);
  return { ...scenario, count: byTier({ ci: IN_CI[scenario.name] ?? 0, nightly }) };
}).filter(({ count }) => count > 0);

test.each(scenarios)('a log survives $name', async (scenario) => {
  const count = Math.ceil(scenario.count * effort);
  const tally = await runScenario(scenario, { seed, count });
  if (tally === undefined) return;
  const again = `npm run test:crash -- --scenario ${scenario.name} --small --seed ${seed}`;
  const problems = tally.problems.slice(0, 20).join('\n');
  expect(isClean(tally), `${problems}\nagain with: ${again}`).toBe(true);
});

/** What is booked when a key is found in a state after a crash at 1000 ms of some clock. */
function told(found: string | undefined, sinceCrash: number, allowedMs = 0): unknown {
  const oracle = new KeyOracle('key');
  oracle.send('1').confirm();
  oracle.send('2').confirm();
  oracle.send('3');
  oracle.send('4').withdraw();
  const tally = emptyTally();
  book(tally, 'key', oracle.check(found), performance.now() + sinceCrash, allowedMs);
  return [tally.lost, tally.stale, tally.failed];
}

test('the oracle tells every kind of wrong', () => {
  expect(told('3', 0)).toEqual([0, 0, 0]);
  expect(told('2', 0)).toEqual([0, 0, 0]);
  expect(told('1', 0)).toEqual([0, 1, 0]);
  expect(told(undefined, 0)).toEqual([1, 0, 0]);
  expect(told('4', 0)).toEqual([0, 0, 1]);
  expect(told('1', 800, 1000)).toEqual([0, 0, 0]);
  expect(told('1', 1200, 1000)).toEqual([0, 1, 0]);
  // Confirmed after the crash, but before the node was gone.
  expect(told('1', -5)).toEqual([0, 1, 0]);
});

test('what was sent after something that is lost must be lost, too', () => {
  const tally = emptyTally();
  const told = { kind: 'right', key: 'a' } as const;
  bookOrder(tally, [
    { ...told, foundMs: 20 },
    { kind: 'lost', key: 'b', lostMs: 20 },
  ]);
  expect(tally.problems).toEqual([]);
  bookOrder(tally, [
    { ...told, foundMs: 25 },
    { kind: 'lost', key: 'b', lostMs: 20 },
  ]);
  expect(tally.problems).toEqual(['a has what was sent 5 ms after a change that is lost']);
});

test('what was evicted may be absent and come back, but never older', () => {
  const oracle = new KeyOracle('key', 'old');
  oracle.send('1').confirm();
  oracle.send('2');
  expect(oracle.check(undefined, true).kind).toBe('right');
  expect(oracle.check(undefined).kind).toBe('invented');
  for (const [found, kind] of [
    ['1', 'right'],
    ['2', 'right'],
    ['old', 'invented'],
  ] as const) {
    const again = new KeyOracle('key', 'old');
    again.send('1').confirm();
    again.send('2');
    again.check(undefined, true);
    expect(again.check(found, true).kind).toBe(kind);
  }
});

test('a disk that does not sync is found out', async () => {
  const tally = await goOff({ seed, ways: 1, honest: false });
  expect(tally.problems.length).toBeGreaterThan(10);
});

test('a deleted key that comes back is stale', () => {
  const oracle = new KeyOracle('key', 'old');
  oracle.send(undefined).confirm();
  expect(oracle.check('old').kind).toBe('stale');
  expect(oracle.check('old').kind).toBe('right');
});

test('a fault that never fired is a failure, and so is a machine that cannot run it', async () => {
  const idle = { name: 'idle', small: 1, large: 1, run: async () => emptyTally() };
  const amount = { seed, count: 1 };
  expect((await runScenario(idle, amount))?.problems).toEqual(['no fault fired']);
  const tally = { ...emptyTally(), faultsFired: 1 };
  const blind = await runScenario({ ...idle, run: async () => tally }, amount);
  expect(blind?.problems).toEqual(['nothing was checked']);
  const unable = await runScenario({ ...idle, problem: () => 'no disk' }, amount);
  expect(unable?.failed).toBe(process.env.ORLOP_ALLOW_SKIP === '1' ? undefined : 1);
});

test('a run that proves nothing is followed by others, until one does or fails', async () => {
  const proof = { ...emptyTally(), acked: 1, checks: 1, faultsFired: 1 };
  const lastOf = async (last: Tally): Promise<unknown> => {
    const seeds: number[] = [];
    const run = async ({ seed }: Amount): Promise<Tally> => {
      return seeds.push(seed) < 3 ? { ...proof, acked: 0 } : last;
    };
    const scenario = { name: 'idle', small: 1, large: 1, run };
    return [await runScenario(scenario, { seed: 7, count: 1 }), seeds];
  };
  expect(await lastOf(proof)).toEqual([proof, [7, 8, 9]]);
  expect(await lastOf({ ...proof, lost: 1, acked: 0 })).toMatchObject([{ lost: 1 }, [7, 8, 9]]);
});
