/**
 * How much the tests try. `TIER` in the environment chooses; the npm scripts set it. A tier changes
 * counts and configurations. CI and the nightly tier test the same behaviors.
 */

const TIERS = ['quick', 'ci', 'nightly'] as const;

/** `quick` is `npm test`, `ci` is `npm run test:ci`, and `nightly` is `npm run test:nightly`. */
type Tier = (typeof TIERS)[number];

function tierNamed(name: string): Tier {
  const known = TIERS.find((one) => one === name);
  if (known === undefined) throw new RangeError(`TIER must be one of ${TIERS.join(', ')}: ${name}`);
  return known;
}

/** The tier of this run; `quick` by default. Only `vitest.config.ts` may read it. */
export const tier = tierNamed(process.env.TIER ?? 'quick');

/**
 * The options of a test or suite that needs about a second or more, in a file that
 * `npm test` runs: `it('…', SLOW, () => …)`. `npm test` leaves it to `npm run test:ci`.
 */
export const SLOW = { tags: ['slow'] };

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
