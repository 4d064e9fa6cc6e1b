import type { Arena } from '../../src/store/arena.js';
import type { Store } from '../../src/store/store.js';

/** Total evictions of an arena or store, for all reasons. */
export function evictions(store: Arena | Store): number {
  const { policy, chain, forced } = store.stats().evicted;
  return policy + chain + forced;
}
