/** Parses and formats 64-bit decimals. INCR stores counters as text, so GET needs no conversion. */

/** The longest text of a 64-bit integer, sign included. */
export const NUMBER_TEXT_MAX: u32 = 20;

/** The result of the last successful `parseNumber`. */
export let parsed: i64 = 0;

/** Parses a signed 64-bit decimal. Rejects spaces, a plus sign and leading zeros. */
export function parseNumber(at: u32, length: u32): bool {
  if (length == 0 || length > NUMBER_TEXT_MAX) return false;
  const negative = load<u8>(at) == 0x2d;
  let i: u32 = negative ? 1 : 0;
  if (i == length) return false;
  if (load<u8>(at + i) == 0x30 && length > 1) return false;
  let magnitude: u64 = 0;
  const limit: u64 = negative ? 1 << 63 : u64(i64.MAX_VALUE);
  for (; i < length; i++) {
    const digit = u64(load<u8>(at + i)) - 0x30;
    // A magnitude that passes cannot wrap around in this step.
    if (digit > 9 || magnitude > u64(i64.MAX_VALUE / 10)) return false;
    magnitude = magnitude * 10 + digit;
  }
  if (magnitude > limit) return false;
  parsed = negative ? -i64(magnitude) : i64(magnitude);
  return true;
}

/** Writes `n` as decimal text at `at`, which has room for the longest; returns its length. */
export function writeNumber(at: u32, n: i64): u32 {
  if (u64(n) >= 1000) return writeLongNumber(at, n);
  const small = u32(n);
  const zeros = u32(small < 10) + u32(small < 100);
  const digits = small / 100 | (small / 10 % 10 << 8) | (small % 10 << 16);
  store<u32>(at, (0x303030 | digits) >> (8 * zeros));
  return 3 - zeros;
}

function writeLongNumber(at: u32, n: i64): u32 {
  let magnitude: u64 = n < 0 ? u64(-n) : u64(n);
  let digits: u32 = 1;
  for (let power: u64 = 10; power <= magnitude; power *= 10) digits++;
  const sign: u32 = n < 0 ? 1 : 0;
  if (sign) store<u8>(at, 0x2d);
  for (let i = sign + digits; i > sign; i--) {
    const rest = magnitude / 10;
    store<u8>(at + i - 1, u8(0x30 + magnitude - 10 * rest));
    magnitude = rest;
  }
  return sign + digits;
}

@inline
export function sumOverflows(a: i64, b: i64): bool {
  const sum = a + b;
  return ((a ^ sum) & (b ^ sum)) < 0;
}
