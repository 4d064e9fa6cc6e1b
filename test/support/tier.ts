/**
 * How much the tests try. `TIER` in the environment chooses; `.ci/run` sets it. A tier changes
 * counts and configurations. CI and the nightly tier test the same behaviors.
 */

const TIERS = ['quick', 'ci', 'nightly'] as const;

/** `quick` is `npm test`, `ci` is `.ci/run`, and `nightly` is `TIER=nightly .ci/run all`. */
type Tier = (typeof TIERS)[number];

function tierNamed(name: string): Tier {
  const known = TIERS.find((one) => one === name);
  if (known === undefined) throw new RangeError(`TIER must be one of ${TIERS.join(', ')}: ${name}`);
  return known;
}

/** The tier of this run; `quick` by default. Only `vitest.config.ts` may read it. */
export const tier = tierNamed(process.env.TIER ?? 'quick');

/** For a command that replays a test at the same size. */
export const TIER_VARIABLE = `TIER=${tier}`;

/** False only in a `.ci/run` that names no part. Only `vitest.config.ts` may read it. */
export const hasAllVariants = process.env.VARIANTS !== 'one';

/**
 * The options of a costly test or suite whose feature, or kind of fault, another one covers too:
 * `it('…', VARIANT, () => …)`. A plain `.ci/run` leaves it to the run of its part. For whole files,
 * see `test/variants.ts`.
 */
export const VARIANT = { tags: ['variant'] };

/** The cases of a parameterized test. A plain `.ci/run` gets only the first. */
export function variants<const T>(cases: readonly T[]): T[] {
  return cases.slice(0, hasAllVariants ? cases.length : 1);
}

/** A value for each tier. The one of `quick` and `ci` that is left out is the same as the other. */
type PerTier<T> =
  | { readonly quick: T; readonly ci?: T; readonly nightly: T }
  | { readonly quick?: never; readonly ci: T; readonly nightly: T };

/**
 * The count or the configurations for the tier of this run. Throws on a boolean or an empty list,
 * which would turn a test off.
 */
export function byTier<T>(values: PerTier<T>): T {
  for (const value of Object.values(values)) {
    if (typeof value === 'boolean' || (Array.isArray(value) && value.length === 0)) {
      throw new RangeError('a tier must not turn a test off: give it a smaller size');
    }
  }
  return (values[tier] ?? values.ci ?? values.quick) as T;
}
