/** The list of crash scenarios, and their runner. */
import { messageOf } from '../../../../src/base/errors.js';
import { emptyResults, type Results } from '../oracle.js';
import { straceProblem } from '../strace.js';
import { failAtDeviceCalls } from './deviceFaults.js';
import { killAtRandom } from './kill.js';
import { killWhileCompacting } from './killDuringCompaction.js';
import { exceedMemory } from './largerThanMemory.js';
import { losePower, powerProblem } from './powerLoss.js';
import { simulatePowerLoss } from './simulatedPowerLoss.js';
import { failAtSyscalls } from './syscallFaults.js';
import { tearWrites } from './tornWrites.js';

export interface RunOptions {
  readonly seed: number;
  /** The number of cycles, points or rounds, depending on the scenario. */
  readonly count: number;
  /** A scenario that sweeps over bytes or device calls tries one in so many. Default: 1. */
  readonly stride?: number;
}

export interface Scenario {
  readonly name: string;
  /** The count in CI (`small`) and before a release (`large`). */
  readonly small: number;
  readonly large: number;
  /** The minimum count in the nightly set. Default: 1. */
  readonly minCount?: number;
  readonly run: (amount: RunOptions) => Promise<Results>;
  /** The reason this machine cannot run the scenario, or undefined. */
  readonly problem?: () => string | undefined;
}

const KILL = { writers: 8, depth: 8, maxMs: 400 };
const EVERY_POINT = 100_000;

export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'torn',
    small: 2000,
    large: 100_000,
    run: ({ seed, count, stride = 1 }) => tearWrites({ seed, step: stride, rounds: count }),
  },
  {
    name: 'device',
    small: 50,
    large: 2000,
    run: ({ seed, count, stride = 1 }) => failAtDeviceCalls({ seed, stride, rounds: count }),
  },
  {
    name: 'off-at-calls',
    small: 8,
    large: 200,
    run: ({ seed, count, stride = 1 }) => simulatePowerLoss({ seed, stride, patterns: count }),
  },
  {
    name: 'outgrown',
    small: 3,
    large: 200,
    run: ({ seed, count }) => exceedMemory({ seed, rounds: count }),
  },
  {
    name: 'kill-always',
    small: 100,
    large: 2000,
    minCount: 100,
    run: ({ seed, count }) => killAtRandom({ ...KILL, fsync: 'always', cycles: count, seed }),
  },
  {
    name: 'kill-everysec',
    small: 15,
    large: 500,
    run: ({ seed, count }) => killAtRandom({ ...KILL, fsync: 'everysec', cycles: count, seed }),
  },
  {
    name: 'kill-never',
    small: 5,
    large: 100,
    run: ({ seed, count }) => killAtRandom({ ...KILL, fsync: 'never', cycles: count, seed }),
  },
  {
    name: 'kill-encrypted',
    small: 10,
    large: 200,
    run: ({ seed, count }) =>
      killAtRandom({ ...KILL, fsync: 'everysec', cycles: count, seed, encrypted: true }),
  },
  {
    name: 'kill-tier',
    small: 10,
    large: 200,
    run: ({ seed, count }) =>
      killAtRandom({ ...KILL, fsync: 'everysec', cycles: count, seed, tier: true }),
  },
  {
    name: 'kill-at-calls',
    small: 14,
    large: EVERY_POINT,
    problem: straceProblem,
    run: ({ seed, count }) => failAtSyscalls({ seed, points: count, faults: ['signal=KILL'] }),
  },
  {
    name: 'kill-live',
    small: 10,
    large: EVERY_POINT,
    problem: straceProblem,
    run: ({ seed, count }) => killWhileCompacting({ seed, points: count, tier: false }),
  },
  {
    name: 'kill-live-tier',
    small: 6,
    large: EVERY_POINT,
    problem: straceProblem,
    run: ({ seed, count }) => killWhileCompacting({ seed, points: count, tier: true }),
  },
  {
    name: 'error-at-calls',
    small: 8,
    large: EVERY_POINT,
    problem: straceProblem,
    run: ({ seed, count }) =>
      failAtSyscalls({ seed, points: count, faults: ['error=EIO', 'error=ENOSPC'] }),
  },
  {
    name: 'power-always',
    small: 6,
    large: 100,
    problem: powerProblem,
    run: ({ seed, count }) => losePower({ fsync: 'always', cycles: count, seed, maxMs: 1500 }),
  },
  {
    name: 'power-everysec',
    small: 3,
    large: 100,
    problem: powerProblem,
    run: ({ seed, count }) => losePower({ fsync: 'everysec', cycles: count, seed, maxMs: 4000 }),
  },
  {
    name: 'power-never',
    small: 3,
    large: 100,
    problem: powerProblem,
    run: ({ seed, count }) => losePower({ fsync: 'never', cycles: count, seed, maxMs: 4000 }),
  },
];

/** A short run may kill every node before it acknowledges a write, so it is retried. */
const MAX_RETRIES = 5;

/**
 * Runs a scenario. An unsupported scenario fails, or resolves to undefined with
 * `ORLOP_ALLOW_SKIP=1`. A run that fired no fault or checked nothing is retried with the next
 * seeds, and fails if those are inconclusive too.
 */
export async function runScenario(
  scenario: Scenario,
  amount: RunOptions,
): Promise<Results | undefined> {
  const problem = scenario.problem?.();
  if (problem !== undefined) {
    if (process.env.ORLOP_ALLOW_SKIP === '1') return undefined;
    return withFailure(`not supported on this machine: ${problem}`);
  }
  for (let retry = 0; ; retry++) {
    const seed = amount.seed + retry;
    const results = await scenario
      .run({ ...amount, seed })
      .catch((error) => withFailure(messageOf(error)));
    const reason = inconclusiveReason(results);
    if (reason === undefined || !isClean(results)) return results;
    if (retry === MAX_RETRIES) return withFailure(reason, results);
  }
}

/** The reason a clean run proves nothing, or undefined. */
function inconclusiveReason({ faultsFired, checks, acked }: Results): string | undefined {
  if (faultsFired === 0) return 'no fault fired';
  return checks === 0 || acked === 0 ? 'nothing was checked' : undefined;
}

/** Adds a failure, such as a node that does not start after a crash. */
function withFailure(problem: string, results: Results = emptyResults()): Results {
  return { ...results, failed: results.failed + 1, problems: [...results.problems, problem] };
}

export function isClean({ lost, stale, failed }: Results): boolean {
  return lost + stale + failed === 0;
}
