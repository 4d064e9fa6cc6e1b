/** How much the tests try. `TIER` in the environment chooses; the npm scripts set it. */

const TIERS = ['quick', 'ci', 'nightly'] as const;

/** `quick` is `npm test`, `ci` is `npm run test:ci`, and `nightly` is `npm run test:nightly`. */
export type Tier = (typeof TIERS)[number];

function tierNamed(name: string): Tier {
  const known = TIERS.find((one) => one === name);
  if (known === undefined) throw new RangeError(`TIER must be one of ${TIERS.join(', ')}: ${name}`);
  return known;
}

/** The tier of this run; `quick` by default. */
export const tier = tierNamed(process.env.TIER ?? 'quick');

/** A value for each tier. The one of `quick` and `ci` that is left out is the same as the other. */
export type PerTier<T> =
  | { readonly quick: T; readonly ci?: T; readonly nightly: T }
  | { readonly quick?: never; readonly ci: T; readonly nightly: T };

/** The value for the tier of this run. */
export function byTier<T>(values: PerTier<T>): T {
  return (values[tier] ?? values.ci ?? values.quick) as T;
}

/** The cases of a slow test: only the first in the `quick` tier, and all of them otherwise. */
export function firstIfQuick<T>(cases: readonly T[]): readonly T[] {
  return tier === 'quick' ? cases.slice(0, 1) : cases;
}
