import { setImmediate } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { DRAWS_MAX, replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { wallLimit } from '../support/wallLimit.js';
import { Round, STORES, Totals } from './support/redisFuzz/round.js';

const FILE = 'test/model/redisFuzz.test.ts';
/** `FUZZ_MINUTES=10` turns the test into a campaign of that length. */
const CAMPAIGN_MS = 60_000 * Number(process.env.FUZZ_MINUTES ?? 0);
const ROUNDS_MIN = STORES.length * bySet({ quick: 1, nightly: 30 });
/** Replays need the same number in every tier. */
const STEPS = 500;
/** A round takes about a second. */
const HANG_MS = wallLimit(120_000);
/** The rounds go on until each of these counts is exceeded. */
const COUNTS = [
  ['servedTransactions', 5],
  ['forwardedCalls', 5],
  ['cuts', 1000],
  ['malformedValues', 50],
] as const;

function play(roundSeed: number, totals: Totals): void {
  const round = new Round(roundSeed, totals);
  try {
    // Only the timeout of a script can end a loop in the core.
    runInNewContext('round.play(STEPS)', { round, STEPS }, { timeout: HANG_MS });
  } catch (cause) {
    const replay = replayLine(FILE).replace(`${seed}`, `${roundSeed}`);
    const [step, ...trace] = round.trace;
    throw new Error([replay, step, ...trace.slice(-40)].join('\n'), { cause });
  }
}

test.each([
  ['a command that another arena interrupts leaves no state behind', 1283261539],
  ['a tree that shrinks to a packed value finds memory in a full store', 1370549056],
  ['a hash with a damaged deadline is refused before it is edited', 122482688],
  ['LREM of an evicted list is not interrupted after it has written', 122482783],
])('%s', (_, roundSeed) => {
  expect(() => play(roundSeed, new Totals())).not.toThrow();
});

test('hostile Redis commands and stored values do no harm', {
  timeout: CAMPAIGN_MS + wallLimit(1_200_000),
}, async () => {
  const totals = new Totals();
  const endMs = performance.now() + CAMPAIGN_MS;
  const uncovered = (): string[] => [
    ...totals.rows.filter(({ successes }) => successes === 0).map(({ name }) => name),
    ...COUNTS.filter(([name, least]) => totals[name] <= least).map(([name]) => name),
  ];
  const isEnough = (): boolean =>
    totals.rounds >= (uncovered().length > 0 ? DRAWS_MAX : 1) * ROUNDS_MIN &&
    performance.now() >= endMs;
  try {
    while (!isEnough()) {
      play(seed + totals.rounds, totals);
      await setImmediate();
    }
  } finally {
    if (CAMPAIGN_MS > 0) process.stdout.write(`seed ${seed}: ${totals}\n`);
  }
  expect(uncovered(), replayLine(FILE)).toEqual([]);
});
