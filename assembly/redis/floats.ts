/**
 * Parses and prints doubles, and the 80-bit numbers of x86-64 in which Redis computes INCRBYFLOAT.
 * A double would give other results: 0.1 + 0.2 is `0.3` here, and integers are exact up to 2^64.
 */
import { parseNumber, parsed, writeNumber } from "../base/decimal";
import { chargeBudget } from "../base/workBudget";
import {
  addSigned, assign, bitLength, divide, low64, multiplyAndAdd, scaleByFives, shiftLeft, shiftRight,
} from "./bigInteger";
import { charge } from "./context";

/** A significand whose top bit is set unless it is 0, then its binary exponent and its sign. */
export type LongDouble = v128;

/** The exponents of the largest finite number and of the last bit of a subnormal one. */
const EXPONENT_MAX: i32 = 16384 - 64;
const LAST_BIT_MIN: i32 = -16445;
const DOUBLE_LAST_BIT_MIN: i32 = -1074;
const ZERO_EXPONENT: i32 = -100000;
/** Redis refuses a longer text of a long double. Further digits cannot change a double. */
export const LONG_DOUBLE_TEXT_MAX: u32 = 5119;
/** A number with more digits before its point, or more zeros after it, is out of range. */
const MAGNITUDE_MAX: i64 = 5000;
const DECIMALS: u32 = 17;

export const PARSED: u32 = 0;
/** The number has overflowed, or has been rounded to zero. */
export const OUT_OF_RANGE: u32 = 1;
export const NOT_A_NUMBER: u32 = 2;
export let parseResult: u32 = 0;

@inline
function compose(significand: u64, exponent: i32, isNegative: bool): LongDouble {
  return i64x2(significand, u64(u32(exponent)) | (u64(isNegative) << 32));
}

@inline
function significandOf(x: LongDouble): u64 {
  return i64x2.extract_lane(x, 0);
}

@inline
function exponentOf(x: LongDouble): i32 {
  return i32x4.extract_lane(x, 2);
}

@inline
function isNegative(x: LongDouble): bool {
  return i32x4.extract_lane(x, 3) != 0;
}

export function zero(): LongDouble {
  return compose(0, ZERO_EXPONENT, false);
}

export function largestFinite(): LongDouble {
  return compose(u64.MAX_VALUE, EXPONENT_MAX, false);
}

function infinity(): LongDouble {
  return compose(1 << 63, EXPONENT_MAX + 1, false);
}

export function isInfinite(x: LongDouble): bool {
  return exponentOf(x) > EXPONENT_MAX;
}

export function negate(x: LongDouble): LongDouble {
  return compose(significandOf(x), exponentOf(x), !isNegative(x));
}

function hasLowerMagnitude(a: LongDouble, b: LongDouble): bool {
  if (exponentOf(a) != exponentOf(b)) return exponentOf(a) < exponentOf(b);
  return significandOf(a) < significandOf(b);
}

export function isLess(a: LongDouble, b: LongDouble): bool {
  if (isNegative(a) != isNegative(b)) {
    return isNegative(a) && (significandOf(a) | significandOf(b)) != 0;
  }
  return isNegative(a) ? hasLowerMagnitude(b, a) : hasLowerMagnitude(a, b);
}

/** The big integer times 2^`exponent`, rounded to `precision` bits. */
function round(exponent: i32, precision: i32, isInexact: bool): LongDouble {
  const lastBitMin = precision == 64 ? LAST_BIT_MIN : DOUBLE_LAST_BIT_MIN;
  let excess = max<i32>(bitLength() - precision, lastBitMin - exponent);
  // Rounding up may carry into a further bit.
  for (; excess > 0; excess = bitLength() - precision, isInexact = false) {
    shiftRight(excess, isInexact);
    exponent += excess;
  }
  if (bitLength() == 0) return zero();
  const shift = clz(low64());
  exponent -= i32(shift);
  return exponent > EXPONENT_MAX ? infinity() : compose(low64() << shift, exponent, false);
}

/** The big integer times 10^`exponent`. */
function roundDecimal(exponent: i32, precision: i32, isInexact: bool): LongDouble {
  // The quotient must have two more bits than the result. A factor of five has less than 7/3.
  const shift = max<i32>(0, precision + 4 - min<i32>(exponent, 0) * 7 / 3 - bitLength());
  shiftLeft(shift);
  return round(exponent - shift, precision, scaleByFives(exponent) || isInexact);
}

/** The rounded sum. Infinite if an operand is, which includes the case that IEEE 754 calls NaN. */
export function add(a: LongDouble, b: LongDouble): LongDouble {
  if (hasLowerMagnitude(a, b)) return add(b, a);
  const distance = exponentOf(a) - exponentOf(b);
  if (isInfinite(a) || distance > 128) return a;
  assign(significandOf(a));
  shiftLeft(distance);
  addSigned(significandOf(b), isNegative(a) == isNegative(b) ? 1 : -1);
  const sum = round(exponentOf(b), 64, false);
  return isNegative(a) ? negate(sum) : sum;
}

@inline
function letterAt(at: u32): u32 {
  return u32(load<u8>(at)) | 0x20;
}

function digitAt(at: u32): u32 {
  const digit = u32(load<u8>(at)) - 0x30;
  return digit <= 9 ? digit : letterAt(at) - 0x61 < 6 ? letterAt(at) - 0x57 : 16;
}

@inline
function signBytes(at: u32, end: u32): u32 {
  return u32(at < end && (load<u8>(at) == 0x2b || load<u8>(at) == 0x2d));
}

/** The syntax of C's `strtold`, without spaces and NaN. Sets `parseResult`. */
export function parseLongDouble(at: u32, length: u32, precision: i32 = 64): LongDouble {
  const end = at + length;
  const from = at + signBytes(at, end);
  const letters = load<u64>(from) | 0x2020202020202020;
  charge(1 + (length >> 4));
  parseResult = PARSED;
  // "inf" and "infinity".
  const isInfinity = end - from == 3 ? (letters & 0xffffff) == 0x666e69
    : end - from == 8 && letters == 0x7974696e69666e69;
  const isHex = end - from > 2 && load<u8>(from) == 0x30 && letterAt(from + 1) == 0x78;
  const magnitude = isInfinity ? infinity()
    : parseDigits(isHex ? from + 2 : from, end, isHex ? 16 : 10, precision);
  return from != at && load<u8>(at) == 0x2d ? negate(magnitude) : magnitude;
}

function parseDigits(at: u32, end: u32, base: u32, precision: i32): LongDouble {
  let digits: u32 = 0;
  let scale: i64 = 0;
  let hasDigit = false;
  let hasPoint = false;
  let isInexact = false;
  assign(0);
  for (; at < end; at++) {
    if (load<u8>(at) == 0x2e && !hasPoint) {
      hasPoint = true;
      continue;
    }
    const digit = digitAt(at);
    if (digit >= base) break;
    hasDigit = true;
    scale -= i64(hasPoint);
    if (digits > LONG_DOUBLE_TEXT_MAX) {
      scale++;
      if (digit != 0) isInexact = true;
    } else if (digits != 0 || digit != 0) {
      multiplyAndAdd(base, digit);
      digits++;
    }
  }
  const exponent = at == end ? 0 : parseExponent(at, end, base == 10 ? 0x65 : 0x70);
  if (!hasDigit) parseResult = NOT_A_NUMBER;
  if (digits == 0 || parseResult != PARSED) return zero();
  scale = (base == 10 ? scale : 4 * scale) + exponent;
  const magnitude = base == 10 ? scale + digits : scale / 4 + digits;
  let value = magnitude > 0 ? infinity() : zero();
  if (abs(magnitude) <= MAGNITUDE_MAX) {
    value = base == 10 ? roundDecimal(i32(scale), precision, isInexact)
      : round(i32(scale), precision, isInexact);
  }
  if (significandOf(value) == 0 || isInfinite(value)) parseResult = OUT_OF_RANGE;
  return value;
}

function parseExponent(at: u32, end: u32, letter: u32): i64 {
  const from = at + 1 + signBytes(at + 1, end);
  let exponent: i64 = 0;
  let next = from;
  for (; next < end && digitAt(next) <= 9; next++) {
    exponent = min<i64>(10 * exponent + digitAt(next), 1 << 40);
  }
  if (letterAt(at) != letter || next == from || next != end) parseResult = NOT_A_NUMBER;
  return load<u8>(at, 1) == 0x2d ? -exponent : exponent;
}

/** Like `parseLongDouble`, for `strtod`. */
export function parseDouble(at: u32, length: u32): f64 {
  parseResult = PARSED;
  if (parseNumber(at, length)) return f64(parsed);
  const x = parseLongDouble(at, length, 53);
  const magnitude = Math.scalbn(f64(significandOf(x) >> 11), exponentOf(x) + 11);
  if (magnitude == Infinity && !isInfinite(x)) parseResult = OUT_OF_RANGE;
  return isNegative(x) ? -magnitude : magnitude;
}

/**
 * Writes a finite number with 17 decimals, without trailing zeros and without an exponent, and
 * returns its length. It needs LONG_DOUBLE_TEXT_MAX bytes.
 */
export function writeLongDouble(at: u32, x: LongDouble): u32 {
  assign(significandOf(x));
  scaleByFives(DECIMALS);
  const shift = exponentOf(x) + DECIMALS;
  if (shift >= 0) shiftLeft(shift);
  else shiftRight(-shift, false);
  const hasSign = isNegative(x) && bitLength() != 0;
  let end = at + LONG_DOUBLE_TEXT_MAX;
  let from = end;
  for (let n: u32 = 0; n <= DECIMALS || bitLength() != 0;) {
    for (let group = divide(1000000000), left = 9; left != 0; left--, group /= 10) {
      if (n++ == DECIMALS) store<u8>(--from, 0x2e);
      store<u8>(--from, u8(0x30 + group % 10));
    }
  }
  while (load<u8>(from) == 0x30 && load<u8>(from, 1) != 0x2e) from++;
  if (hasSign) store<u8>(--from, 0x2d);
  while (load<u8>(end - 1) == 0x30) end--;
  if (load<u8>(end - 1) == 0x2e) end--;
  memory.copy(at, from, end - from);
  return end - from;
}

/** Writes a double as Redis prints a score, and returns its length, which is at most 32. */
export function writeDouble(at: u32, value: f64): u32 {
  const sign = u32(reinterpret<i64>(value) < 0);
  const magnitude = abs(value);
  store<u8>(at, 0x2d);
  if (!isFinite(value)) {
    store<u32>(at + sign, isNaN(value) ? 0x6e616e : 0x666e69);
    return sign + 3;
  }
  if (magnitude <= f64(u64(1) << 62) && magnitude == floor(magnitude)) {
    return sign + writeNumber(at + sign, i64(magnitude));
  }
  chargeBudget(1);
  return sign + writeDigits(at + sign, shortestDigits(magnitude));
}

/** The decimal exponent of the last digit that `shortestDigits` has returned. */
let lastDigitExponent: i32 = 0;

function writeDigits(at: u32, digits: u64): u32 {
  const count = i32(writeNumber(at, i64(digits)));
  const scale = lastDigitExponent;
  const exponent = scale + count - 1;
  if (scale >= 0 && scale < 8) {
    memory.fill(at + count, 0x30, scale);
    return count + scale;
  }
  if (scale < 0 && (scale > -7 || abs(exponent) < 4)) {
    const zeros = max<i32>(0, -exponent);
    memory.copy(at + zeros, at, count);
    memory.fill(at, 0x30, zeros);
    return insertPoint(at, zeros + count, zeros + exponent + 1);
  }
  const length = count == 1 ? 1 : insertPoint(at, count, 1);
  store<u16>(at + length, exponent < 0 ? 0x2d65 : 0x2b65);
  return length + 2 + writeNumber(at + length + 2, abs(exponent));
}

function insertPoint(at: u32, length: u32, position: u32): u32 {
  for (let n = length; n > position; n--) store<u8>(at + n, load<u8>(at + n - 1));
  store<u8>(at + position, 0x2e);
  return length + 1;
}

/** The upper half of a product, rounded. */
function multiplyHigh(a: u64, b: u64): u64 {
  const low = (a & 0xffffffff) * (b & 0xffffffff);
  const first = (a >> 32) * (b & 0xffffffff);
  const second = (a & 0xffffffff) * (b >> 32);
  const middle = (low >> 32) + (first & 0xffffffff) + (second & 0xffffffff) + (1 << 31);
  return (a >> 32) * (b >> 32) + (first >> 32) + (second >> 32) + (middle >> 32);
}

/** The power of ten that was used last. Scores of one set are mostly of a similar size. */
let tens: i32 = 0;
let tensSignificand: u64 = 0;
let tensExponent: i32 = 0;

/** Chooses among every eighth power of ten, as Redis does, since the digits depend on it. */
function choosePowerOfTen(exponent: i32): void {
  let power = (i32(f64(-exponent - 87) * 0.30102999566398114) + 348) / 8 * 8 - 348;
  // The binary exponent of 10^n is floor(n * log2(10)) - 63.
  while (exponent + ((power * 1741647) >> 19) + 1 < -60) power += 8;
  if (power == tens) return;
  assign(1);
  const x = roundDecimal(power, 64, false);
  tens = power;
  tensSignificand = significandOf(x);
  tensExponent = exponentOf(x);
}

/**
 * The digits of a positive double, by Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and
 * Accurately with Integers", 2010). They parse back to it, and are nearly always the fewest.
 */
function shortestDigits(value: f64): u64 {
  const bits = reinterpret<u64>(value);
  const hidden: u64 = 1 << 52;
  const fraction = (bits & (hidden - 1)) | (bits >= hidden ? hidden : 0);
  const shift = clz(fraction);
  const exponent = max<i32>(i32(bits >> 52), 1) - 1075 - i32(shift);
  const halfStep: u64 = 1 << (shift - 1);
  const exact = fraction << shift;
  choosePowerOfTen(exponent);
  const upper = multiplyHigh(exact + halfStep, tensSignificand) - 1;
  const lower = multiplyHigh(exact - (halfStep >> u64(fraction == hidden)), tensSignificand) + 1;
  const distance = upper - multiplyHigh(exact, tensSignificand);
  return generateDigits(upper, upper - lower, distance, u64(-exponent - tensExponent - 64));
}

/** Drops digits of `upper`, which has `point` bits of fraction, as long as `margin` allows. */
function generateDigits(upper: u64, margin: u64, distance: u64, point: u64): u64 {
  let digits = upper >> point;
  let unit: u64 = 1 << point;
  let rest = upper & (unit - 1);
  lastDigitExponent = -tens;
  if (rest <= margin) {
    for (; digits >= 10 && (digits % 10) * unit <= margin - rest; digits /= 10, unit *= 10) {
      rest += (digits % 10) * unit;
      lastDigitExponent++;
    }
  } else {
    for (; rest >= margin; rest &= unit - 1, margin *= 10, distance *= 10, lastDigitExponent--) {
      rest *= 10;
      digits = digits * 10 + (rest >> point);
    }
  }
  // Move towards the true value while the result stays within the margin.
  for (; rest < distance && margin - rest >= unit; rest += unit, digits--) {
    if (rest + unit >= distance && distance - rest <= rest + unit - distance) break;
  }
  return digits;
}
