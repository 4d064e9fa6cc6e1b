/**
 * The three sets of tests, each of which contains the one before: `quick` is `npm test`, `ci` is
 * `.ci/run`, and `nightly` is everything. A test's name says to which it belongs: see
 * docs/internals/testing.md. This module gives each set its sizes.
 */

const SETS = ['quick', 'ci', 'nightly'] as const;

export type TestSet = (typeof SETS)[number];

function setNamed(name: string | undefined): TestSet | undefined {
  const known = SETS.find((one) => one === name);
  if (known !== undefined || !name) return known;
  throw new RangeError(`TEST_SET must be one of ${SETS.join(', ')}: ${name}`);
}

/**
 * The set of this run. Without one, Vitest runs whichever tests it is given, at the smallest sizes.
 * Only `vitest.config.ts` may read it, so that no test can turn itself off.
 */
export const testSet = setNamed(process.env.TEST_SET);

/** For a command that replays a test at the same size. */
export const SET_VARIABLE = `TEST_SET=${testSet ?? ''}`;

/** The mark in the title of a test or suite that only the nightly set runs. */
export const NIGHTLY_TITLE = '@nightly';

/** The smallest set that runs the test file at `path`, which starts with `test/`. */
export function setOfFile(path: string): TestSet {
  if (path.endsWith('.nightly.test.ts')) return 'nightly';
  return /^test\/(unit|smoke)\//.test(path) && !path.endsWith('.ci.test.ts') ? 'quick' : 'ci';
}

/** Whether a run of `set` includes the test file at `path`. */
export function hasFile(set: TestSet, path: string): boolean {
  return SETS.indexOf(setOfFile(path)) <= SETS.indexOf(set);
}

/** A value for each set. The one of `quick` and `ci` that is left out is the same as the other. */
type PerSet<T> =
  | { readonly quick: T; readonly ci?: T; readonly nightly: T }
  | { readonly quick?: never; readonly ci: T; readonly nightly: T };

/**
 * The count or the configurations for the set of this run. Throws on a boolean or an empty list,
 * which would turn a test off.
 */
export function bySet<T>(values: PerSet<T>): T {
  for (const value of Object.values(values)) {
    if (typeof value === 'boolean' || (Array.isArray(value) && value.length === 0)) {
      throw new RangeError('a size must not turn a test off: mark the test by its name');
    }
  }
  return (values[testSet ?? 'quick'] ?? values.ci ?? values.quick) as T;
}

/** The cases of a parameterized test, of which `npm test` and plain CI try only the first. */
export function nightlyAfterFirst<const T>(cases: readonly T[]): T[] {
  return cases.slice(0, testSet === undefined || testSet === 'nightly' ? cases.length : 1);
}

/**
 * The points of an exhaustive sweep, of which `npm test` and plain CI try one in `stride`. A prime
 * stride does not fall in step with points that repeat.
 */
export function sampleOf<T>(points: readonly T[], stride: number): T[] {
  const step = bySet({ quick: stride, nightly: 1 });
  return points.filter((_, n) => n % step === 0);
}
