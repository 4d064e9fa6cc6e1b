/** One unsigned integer of up to BIG_INTEGER_BYTES, for the exact arithmetic of `floats.ts`. */
import { charge, workspace } from "./context";
import { BIG_INTEGER_BYTES, W_BIG_INTEGER } from "./workspace";

/** The highest power of five in 32 bits. */
const FIVES_MAX: u32 = 13;

/** The number of 32-bit limbs. The lowest comes first, and the highest is not 0. */
let size: u32 = 0;

@inline
function limb(n: u32): u64 {
  return n < size ? u64(load<u32>(workspace + W_BIG_INTEGER + (n << 2))) : 0;
}

@inline
function setLimb(n: u32, value: u64): void {
  if (n >= BIG_INTEGER_BYTES >> 2) unreachable();
  store<u32>(workspace + W_BIG_INTEGER + (n << 2), u32(value));
}

function setSize(limbs: u32): void {
  for (size = limbs; size != 0 && limb(size - 1) == 0;) size--;
  charge(limbs >> 6);
}

export function assign(value: u64): void {
  setLimb(0, value);
  setLimb(1, value >> 32);
  setSize(2);
}

export function low64(): u64 {
  return limb(0) | (limb(1) << 32);
}

export function bitLength(): i32 {
  return size == 0 ? 0 : i32(size << 5) - i32(clz(u32(limb(size - 1))));
}

export function multiplyAndAdd(factor: u32, addend: u32): void {
  let carry = u64(addend);
  for (let n: u32 = 0; n < size; n++, carry >>= 32) setLimb(n, carry += limb(n) * factor);
  setLimb(size, carry);
  setSize(size + 1);
}

/** Returns the remainder. */
export function divide(divisor: u32): u32 {
  let rest: u64 = 0;
  for (let n = size; n != 0; n--) {
    rest = (rest << 32) | limb(n - 1);
    const quotient = rest / divisor;
    setLimb(n - 1, quotient);
    rest -= quotient * divisor;
  }
  setSize(size);
  return u32(rest);
}

/** Adds `value` times `sign`, which is 1 or -1. The result must not be negative. */
export function addSigned(value: u64, sign: i64): void {
  const limbs = max<u32>(size, 2) + 1;
  let carry: i64 = 0;
  for (let n: u32 = 0; n < limbs; n++, carry >>= 32, value >>= 32) {
    setLimb(n, carry += i64(limb(n)) + sign * i64(value & 0xffffffff));
  }
  setSize(limbs);
}

/** Multiplies by 5 to the power of `exponent`. Returns whether that has dropped a remainder. */
export function scaleByFives(exponent: i32): bool {
  let isInexact = false;
  for (let left = u32(abs(exponent)); left != 0; left -= min<u32>(left, FIVES_MAX)) {
    let power: u32 = 1;
    for (let n = min<u32>(left, FIVES_MAX); n != 0; n--) power *= 5;
    if (exponent > 0) multiplyAndAdd(power, 0);
    else if (divide(power) != 0) isInexact = true;
  }
  return isInexact;
}

/** The 32 bits from position `bit` on, which may be negative. */
@inline
function bitsAt(bit: i32): u64 {
  return (limb(u32(bit >> 5)) | (limb(u32(bit >> 5) + 1) << 32)) >> u64(bit & 31);
}

export function shiftLeft(bits: i32): void {
  const limbs = size + u32(bits >> 5) + 1;
  for (let n = i32(limbs) - 1; n >= 0; n--) setLimb(u32(n), bitsAt((n << 5) - bits));
  setSize(limbs);
}

/**
 * Shifts right by at least one bit, and rounds to the nearest, ties to even. `isInexact` says that
 * the true value is a little higher.
 */
export function shiftRight(bits: i32, isInexact: bool): void {
  const half = bits - 1;
  const hasHalf = (bitsAt(half) & 1) != 0;
  let below = limb(u32(half >> 5)) & ((1 << u64(half & 31)) - 1);
  for (let n = min<u32>(u32(half >> 5), size); n != 0; n--) below |= limb(n - 1);
  const limbs = size;
  for (let n: u32 = 0; n < limbs; n++) setLimb(n, bitsAt(i32(n << 5) + bits));
  setSize(limbs);
  if (hasHalf && (isInexact || below != 0 || (limb(0) & 1) != 0)) multiplyAndAdd(1, 1);
}
