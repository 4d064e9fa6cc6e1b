/** Generates request sequences: the order of keys, and which requests are writes. */
import { seededRandom } from '../../src/base/random.js';
import { zipfRanks } from './zipf.js';

/** The distribution of requests over keys. */
export type KeyDistribution = 'uniform' | 'zipf';
/** The Zipf exponent, as in YCSB. */
export const ZIPF_SKEW = 0.99;

/** The key number of each request, and a flag that is 1 for SET and 0 for GET. */
export interface RequestSequence {
  readonly keys: Uint32Array;
  readonly sets: Uint8Array;
}

/** The numbers 0..count-1 in random order (Fisher-Yates shuffle). */
export function permutation(count: number, seed: number): Uint32Array {
  const random = seededRandom(seed);
  const keys = Uint32Array.from({ length: count }, (_, index) => index);
  for (let i = count - 1; i > 0; i--) {
    const other = random.below(i + 1);
    const kept = keys[i] ?? 0;
    keys[i] = keys[other] ?? 0;
    keys[other] = kept;
  }
  return keys;
}

/** `count` Zipf samples from `count` keys. Popular keys are scattered over the key space. */
function zipfKeys(count: number, seed: number): Uint32Array {
  const rank = zipfRanks(count, ZIPF_SKEW, seededRandom(seed));
  const scattered = permutation(count, 1);
  return Uint32Array.from({ length: count }, () => scattered[rank()] ?? 0);
}

/** Requests for the keys 0..count-1: a permutation if uniform, otherwise Zipf samples. */
export function generateRequests(
  count: number,
  distribution: KeyDistribution,
  setShare: number,
  seed: number,
): RequestSequence {
  const random = seededRandom(seed ^ 0x5eed);
  const keys = distribution === 'zipf' ? zipfKeys(count, seed) : permutation(count, seed);
  const sets = new Uint8Array(count);
  if (setShare > 0) for (let i = 0; i < count; i++) sets[i] = random.fraction() < setShare ? 1 : 0;
  return { keys, sets };
}

/** SETs of the keys from..to-1 in order, for preloading. */
export function sequentialWrites(from: number, to: number): RequestSequence {
  const keys = Uint32Array.from({ length: to - from }, (_, index) => from + index);
  return { keys, sets: new Uint8Array(to - from).fill(1) };
}

/** A mix of inserts and overwrites. */
export interface Churn {
  /** The first new key. */
  readonly from: number;
  readonly writes: number;
  /** The fraction of writes that overwrite one of the last `recent` keys. */
  readonly overwrites: number;
  readonly recent: number;
}

/** SETs of new keys starting at `from`, interleaved with overwrites of recent keys. */
export function churn({ from, writes, overwrites, recent }: Churn, seed: number): RequestSequence {
  const random = seededRandom(seed);
  const fresh = 1 - overwrites;
  let next = from;
  const keys = Uint32Array.from({ length: writes }, (_, index) => {
    const due = next === 0 || from + Math.floor((index + 1) * fresh) > next;
    return due ? next++ : next - 1 - random.below(Math.min(recent, next));
  });
  return { keys, sets: new Uint8Array(writes).fill(1) };
}
