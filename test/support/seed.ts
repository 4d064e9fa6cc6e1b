import fc from 'fast-check';
import { bySet, SET_VARIABLE } from './sets.js';

/** The seed of this run: `SEED` from the environment, or a random one. */
export const seed =
  process.env.SEED === undefined
    ? Math.floor(Math.random() * 2 ** 31)
    : Number.parseInt(process.env.SEED, 10);

/**
 * For a test that expects a statistical bound or some coverage of its draw, which a rare seed may
 * miss. Only the nightly set varies it.
 */
export const steadySeed = bySet({ quick: 170_419_684, nightly: seed });

// This is a setup file of Vitest too, so that a plain `fc.assert` also uses the seed.
fc.configureGlobal({ seed });

/** How many times longer than usual to try: `EFFORT` from the environment, or 1. */
export const effort = Number(process.env.EFFORT ?? 1);

/** Shrinking ends after this long, so that a counterexample is still reported. */
const SHRINKING_MS = 60_000 * effort;

/** Maximum number of times that a property's runs are repeated. */
export const DRAWS_MAX = 40;

/** The command that reproduces this run. */
export function replayLine(file: string): string {
  return `replay with: SEED=${seed} ${SET_VARIABLE} npx vitest run ${file}`;
}

/** Only shrinking has a time limit, so a slow machine cannot fail a property that holds. */
function shrink<T>(property: fc.IProperty<T>, failure: fc.RunDetails<T>): fc.RunDetails<T> {
  const path = failure.counterexamplePath;
  if (path === null) return failure;
  const replay = { seed: failure.seed, path, numRuns: 1, interruptAfterTimeLimit: SHRINKING_MS };
  const shrunk = fc.check(property, replay);
  return shrunk.counterexample === null ? failure : shrunk;
}

/**
 * Checks a property with the seed of this run; a failure includes the replay command.
 *
 * Coverage depends on the random inputs, so the runs are repeated with new seeds until `isEnough`
 * returns true. Throws if it never does. Those seeds are steady, so that coverage is not luck.
 */
export function checkProperty<T>(
  file: string,
  runs: number,
  property: fc.IProperty<T>,
  isEnough: () => boolean = () => true,
): void {
  for (let draw = 0; draw < DRAWS_MAX; draw++) {
    const numRuns = Math.ceil(runs * effort * bySet({ quick: 0.25, nightly: 1 }));
    const drawSeed = draw === 0 ? seed : steadySeed + draw;
    const found = fc.check(property, { seed: drawSeed, numRuns, endOnFailure: true });
    if (found.failed) {
      const result = shrink(property, found);
      const why = result.errorInstance instanceof Error ? result.errorInstance.message : '';
      throw new Error(`${why}\n${replayLine(file)}\n${fc.defaultReportMessage(result)}`);
    }
    if (isEnough()) return;
  }
  throw new Error(`insufficient coverage after ${DRAWS_MAX} attempts\n${replayLine(file)}`);
}
