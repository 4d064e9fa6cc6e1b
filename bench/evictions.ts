import type { Arena } from '../src/arena/arena.js';

/** Items that an arena has evicted, for whichever reason. */
export function evictions(arena: Arena): number {
  const { policy, chain, forced } = arena.stats().evicted;
  return policy + chain + forced;
}
