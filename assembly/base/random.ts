/**
 * Random numbers for the sampling policies: xorshift64* (Vigna, "An experimental exploration of
 * Marsaglia's xorshift generators, scrambled", 2016). Each thread seeds its state from its lane and
 * the arena's hash key, so runs are reproducible but clients cannot predict them.
 */
import { key0, lane } from "./layout";

let state: u64 = 0;

/** The next 32 random bits. */
export function random(): u32 {
  let x = state;
  if (x == 0) x = (key0 ^ (u64(lane + 1) * 0x9e3779b97f4a7c15)) | 1;
  x ^= x >> 12;
  x ^= x << 25;
  x ^= x >> 27;
  state = x;
  return u32((x * 0x2545f4914f6cdd1d) >> 32);
}

/** A random number below `n`. */
@inline
export function randomBelow(n: u32): u32 {
  return u32((u64(random()) * u64(n)) >> 32);
}
