import fc from 'fast-check';
import { byTier } from './tier.js';

/** The seed of this run: `SEED` from the environment, or a fresh one. */
export const seed =
  process.env.SEED === undefined
    ? Math.floor(Math.random() * 2 ** 31)
    : Number.parseInt(process.env.SEED, 10);

/** How many times longer than usual to try: `EFFORT` from the environment, or 1. */
export const effort = Number(process.env.EFFORT ?? 1);

/** When tries end, and the search for a smaller one that fails: what was found has to be told. */
const SHRINKING_MS = 60_000 * effort;

/** How often the runs of a property are drawn at the most. */
const DRAWS_MAX = 10;

/** What to type to run the same again. */
export function replayLine(file: string): string {
  return `replay with: SEED=${seed} npx vitest run ${file}`;
}

/**
 * Checks a property with the seed of this run and says how to replay it when it does not hold.
 * What a test has to have seen to be worth anything is a matter of luck: as long as `isEnough` says
 * no, as many more runs are drawn, and it fails if they never get there.
 */
export function checkProperty<T>(
  file: string,
  runs: number,
  property: fc.IProperty<T>,
  isEnough: () => boolean = () => true,
): void {
  for (let draw = 0; draw < DRAWS_MAX; draw++) {
    const result = fc.check(property, {
      seed: seed + draw,
      numRuns: Math.ceil(runs * effort * byTier({ quick: 0.5, nightly: 1 })),
      interruptAfterTimeLimit: SHRINKING_MS,
      markInterruptAsFailure: true,
    });
    if (result.failed) {
      const why = result.errorInstance instanceof Error ? result.errorInstance.message : '';
      throw new Error(`${why}\n${replayLine(file)}\n${fc.defaultReportMessage(result)}`);
    }
    if (isEnough()) return;
  }
  throw new Error(`too little was seen in ${DRAWS_MAX} draws\n${replayLine(file)}`);
}
