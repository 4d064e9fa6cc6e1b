/** The options of `getOrSet` that a namespace has as its defaults. */
import { type GetOrSetOptions, loadPolicyOf } from '../loading/options.js';

/** These count from the end of a TTL, or change it. */
const WITH_TTL = ['staleWhileRevalidate', 'staleIfError', 'softTimeout', 'jitter'] as const;
export const LOAD_DEFAULTS = [
  ...WITH_TTL,
  'hardTimeout',
  'leaseTime',
  'retryDelay',
  'tags',
] as const;

export type LoadDefaults = Pick<GetOrSetOptions, (typeof LOAD_DEFAULTS)[number]>;

/** Those of `own`, and else of `parent`; undefined for none. Throws `InvalidArgumentError`. */
export function inheritDefaults(
  parent: LoadDefaults | undefined,
  own: LoadDefaults,
): LoadDefaults | undefined {
  const given = LOAD_DEFAULTS.filter((name) => own[name] !== undefined);
  if (given.length === 0) return parent;
  const picked: LoadDefaults = Object.fromEntries(given.map((name) => [name, own[name]]));
  // Each call may bring the TTL, so any will do here.
  const defaults = withDefaults({ ...picked, ttl: 1 }, parent ?? {});
  loadPolicyOf(defaults);
  return defaults;
}

/** Leaves out the defaults that the call's own options make meaningless, and so invalid. */
export function withDefaults(options: GetOrSetOptions, defaults: LoadDefaults): GetOrSetOptions {
  const { ttl, staleIfError } = options;
  const hasNoTtl = ttl === undefined || ttl === 'never' || ttl === Number.POSITIVE_INFINITY;
  const all: Record<string, unknown> = { ...options };
  for (const name of LOAD_DEFAULTS) {
    if (hasNoTtl && (WITH_TTL as readonly string[]).includes(name)) continue;
    if (name === 'softTimeout' && staleIfError === 0) continue;
    if (defaults[name] !== undefined) all[name] ??= defaults[name];
  }
  return all;
}
