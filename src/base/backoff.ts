/** Exponential backoff. `attempt` is 0 for the first retry. */
import type { Random } from './random.js';

/** Keeps the power finite, because 0 times infinity is not a number. */
const MAX_DOUBLINGS = 30;

/** `minMs`, doubled for each attempt, and at most `maxMs`. */
export function backoffMs(attempt: number, minMs: number, maxMs: number): number {
  return Math.min(maxMs, minMs * 2 ** Math.min(attempt, MAX_DOUBLINGS));
}

/**
 * A random delay of up to `backoffMs`. The jitter keeps clients that lost the same node from
 * reconnecting at the same time.
 */
export function fullJitterMs(
  attempt: number,
  minMs: number,
  maxMs: number,
  random: Random,
): number {
  return Math.round(random.fraction() * backoffMs(attempt, minMs, maxMs));
}
