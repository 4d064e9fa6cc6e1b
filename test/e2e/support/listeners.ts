import { byTier } from '../../support/tier.js';

/**
 * Server configurations for parameterised suites: both listeners, the native one with and without
 * I/O threads, and a store with several arenas.
 */
const ALL = [
  { name: 'native, 2 threads', flags: ['--listener', 'native', '--threads', '2'] },
  { name: 'native, main thread', flags: ['--listener', 'native', '--threads', '0'] },
  { name: 'portable', flags: ['--listener', 'portable'] },
  {
    name: 'native, 2 threads, 3 arenas',
    flags: ['--listener', 'native', '--threads', '2', '--arenas', '3', '--memory', '192mb'],
  },
] as const;

/** `npm test` runs over the first one only. */
export const LISTENERS = byTier({ quick: ALL.slice(0, 1), ci: [...ALL], nightly: [...ALL] });

/** For suites that are slow: only the nightly tier runs them over more than the first one. */
export const SLOW_SUITE_LISTENERS = byTier({ ci: ALL.slice(0, 1), nightly: [...ALL] });
