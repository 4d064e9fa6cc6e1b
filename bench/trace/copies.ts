/**
 * Scales up a trace by interleaving copies of it with disjoint keys. N copies need N times the
 * memory and have the same hit ratio, so a small trace can fill a cache large enough for page and
 * buffer overheads not to matter.
 *
 *     stream     a b a …
 *     3 copies   a0 a1 a2  b0 b1 b2  a0 a1 a2  …
 */
import type { Stream } from './stream.js';

export interface Copies {
  readonly count: number;
  /** Distinct keys per copy. */
  readonly keyCount: number;
  /** Total requests over all copies. */
  readonly requests: number;
}

export function oneCopy({ keys, keyCount }: Stream): Copies {
  return { count: 1, keyCount, requests: keys.length };
}

/** The key for a request index in the interleaved trace. `keys` is the original trace. */
export function keyOf(keys: Uint32Array, { count, keyCount }: Copies, request: number): number {
  if (count === 1) return keys[request] as number;
  const position = Math.floor(request / count);
  return (keys[position] as number) + (request - position * count) * keyCount;
}
