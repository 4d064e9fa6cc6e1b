import type { Arena } from '../../src/store/arena.js';
import type { Store } from '../../src/store/store.js';

/** Items that an arena, or a store of several, has evicted, for whichever reason. */
export function evictions(of: Arena | Store): number {
  const { policy, chain, forced } = of.stats().evicted;
  return policy + chain + forced;
}
