/**
 * SipHash-1-3 (Aumasson and Bernstein, "SipHash: a fast short-input PRF", 2012). Each arena has a
 * random 128-bit key, which prevents hash flooding.
 */

const C0: u64 = 0x736f6d6570736575;
const C1: u64 = 0x646f72616e646f6d;
const C2: u64 = 0x6c7967656e657261;
const C3: u64 = 0x7465646279746573;

/** The 0..7 bytes of a short input as a little-endian word. */
@inline
function shortWord(at: u32, n: u32): u64 {
  let word: u64 = 0;
  let i: u32 = 0;
  if (n & 4) {
    word = load<u32>(at);
    i = 4;
  }
  if (n & 2) {
    word |= u64(load<u16>(at + i)) << (i << 3);
    i += 2;
  }
  if (n & 1) word |= u64(load<u8>(at + i)) << (i << 3);
  return word;
}

/** The bytes after the last full word of a longer input. Branchless, since lengths vary. */
@inline
function restWord(at: u32, length: u32): u64 {
  return load<u64>(at + length - 8) >> 1 >> u64(63 - ((length & 7) << 3));
}

/** The 64-bit hash of `length` bytes at `at` under the key `k0`, `k1`. */
@inline
export function sipHash13(at: u32, length: u32, k0: u64, k1: u64): u64 {
  let v0 = C0 ^ k0;
  let v1 = C1 ^ k1;
  let v2 = C2 ^ k0;
  let v3 = C3 ^ k1;
  const last = (u64(length) << 56) | (length < 8 ? shortWord(at, length) : restWord(at, length));
  for (const wordsEnd = at + (length & ~7); at != wordsEnd; at += 8) {
    const word = load<u64>(at);
    v3 ^= word;
    v0 += v1; v1 = rotl<u64>(v1, 13) ^ v0; v0 = rotl<u64>(v0, 32);
    v2 += v3; v3 = rotl<u64>(v3, 16) ^ v2;
    v0 += v3; v3 = rotl<u64>(v3, 21) ^ v0;
    v2 += v1; v1 = rotl<u64>(v1, 17) ^ v2; v2 = rotl<u64>(v2, 32);
    v0 ^= word;
  }
  v3 ^= last;
  v0 += v1; v1 = rotl<u64>(v1, 13) ^ v0; v0 = rotl<u64>(v0, 32);
  v2 += v3; v3 = rotl<u64>(v3, 16) ^ v2;
  v0 += v3; v3 = rotl<u64>(v3, 21) ^ v0;
  v2 += v1; v1 = rotl<u64>(v1, 17) ^ v2; v2 = rotl<u64>(v2, 32);
  v0 ^= last;
  v2 ^= 0xff;
  // Three rounds, unrolled: V8 checks for interrupts on every loop iteration.
  v0 += v1; v1 = rotl<u64>(v1, 13) ^ v0; v0 = rotl<u64>(v0, 32);
  v2 += v3; v3 = rotl<u64>(v3, 16) ^ v2;
  v0 += v3; v3 = rotl<u64>(v3, 21) ^ v0;
  v2 += v1; v1 = rotl<u64>(v1, 17) ^ v2; v2 = rotl<u64>(v2, 32);

  v0 += v1; v1 = rotl<u64>(v1, 13) ^ v0; v0 = rotl<u64>(v0, 32);
  v2 += v3; v3 = rotl<u64>(v3, 16) ^ v2;
  v0 += v3; v3 = rotl<u64>(v3, 21) ^ v0;
  v2 += v1; v1 = rotl<u64>(v1, 17) ^ v2; v2 = rotl<u64>(v2, 32);

  v0 += v1; v1 = rotl<u64>(v1, 13) ^ v0; v0 = rotl<u64>(v0, 32);
  v2 += v3; v3 = rotl<u64>(v3, 16) ^ v2;
  v0 += v3; v3 = rotl<u64>(v3, 21) ^ v0;
  v2 += v1; v1 = rotl<u64>(v1, 17) ^ v2; v2 = rotl<u64>(v2, 32);
  return v0 ^ v1 ^ v2 ^ v3;
}
