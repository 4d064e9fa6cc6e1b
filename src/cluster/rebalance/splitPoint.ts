/** Chooses the split point of a range: the weighted median of a sample of its keys. */
import { compareKeys, MAX_SPLIT_BYTES } from '../../topology/topology.js';

/** A sampled key and the bytes or requests that it represents. */
export interface WeightedKey {
  readonly key: Uint8Array;
  readonly weight: number;
}

/**
 * Minimum share of the weight on the lighter side. A single hot key cannot be split, and splitting
 * off its neighbours would not reduce the load.
 */
const MIN_SHARE = 0.1;

/** The shortest key in the interval (`low`, `high`]. */
export function shortestBetween(low: Uint8Array, high: Uint8Array): Uint8Array {
  let shared = 0;
  while (shared < low.length && low[shared] === high[shared]) shared += 1;
  return high.slice(0, shared + 1);
}

/** The split point that best halves the weight, or undefined if no split is worthwhile. */
export function findSplitPoint(sample: readonly WeightedKey[]): Uint8Array | undefined {
  const sorted = [...sample].sort((a, b) => compareKeys(a.key, b.key));
  const total = sorted.reduce((sum, { weight }) => sum + weight, 0);
  let bestWeight = total * MIN_SHARE;
  let left = 0;
  let best: Uint8Array | undefined;
  sorted.forEach(({ key, weight }, at) => {
    const before = sorted[at - 1]?.key;
    const lighter = Math.min(left, total - left);
    left += weight;
    if (before === undefined || lighter < bestWeight || compareKeys(before, key) === 0) return;
    const point = shortestBetween(before, key);
    if (point.length > MAX_SPLIT_BYTES || (lighter === bestWeight && best !== undefined)) return;
    bestWeight = lighter;
    best = point;
  });
  return best;
}
