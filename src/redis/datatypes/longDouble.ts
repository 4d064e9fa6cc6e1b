/**
 * The 80-bit floating-point numbers of x86-64, in which Redis computes INCRBYFLOAT. A double would
 * give other results: 0.1 + 0.2 is `0.3` here, and integers are exact up to 2^64.
 */
import { COST, chargeWork } from '../../base/workBudget.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { NOT_A_FLOAT } from './arguments.js';

/** The number `significand * 2 ** exponent`. A magnitude of 2^16384 or more is infinite. */
export interface LongDouble {
  readonly significand: bigint;
  readonly exponent: number;
}

const PRECISION_BITS = 64;
const MAX_EXPONENT = 16_384;
/** The exponent of the smallest subnormal number. */
const MIN_EXPONENT = -16_445;
/** Redis refuses longer text. */
const MAX_TEXT_BYTES = 5119;
/** Beyond these exponents, any text of the permitted length is out of range. */
const MAX_DECIMAL_EXPONENT = 11_000;
const MAX_BINARY_EXPONENT = 40_000;
const DECIMALS = 17;
const DECIMAL_SCALE = 10n ** BigInt(DECIMALS);

const DECIMAL = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;
const HEXADECIMAL = /^([+-]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITY = /^([+-]?)inf(?:inity)?$/i;

export const ZERO: LongDouble = { significand: 0n, exponent: 0 };
export const MAX_FINITE: LongDouble = {
  significand: 2n ** BigInt(PRECISION_BITS) - 1n,
  exponent: MAX_EXPONENT - PRECISION_BITS,
};
const INFINITE: LongDouble = { significand: 1n, exponent: MAX_EXPONENT };

const abs = (value: bigint): bigint => (value < 0n ? -value : value);
const bitLength = (value: bigint): number => abs(value).toString(2).length;

export function isInfinite({ significand, exponent }: LongDouble): boolean {
  return significand !== 0n && bitLength(significand) + exponent > MAX_EXPONENT;
}

export function negate({ significand, exponent }: LongDouble): LongDouble {
  return { significand: -significand, exponent };
}

/** Divides a non-negative `value` by 2^`bits`, rounding to the nearest, ties to even. */
function shiftRounding(value: bigint, bits: number): bigint {
  if (bits <= 0) return value << BigInt(-bits);
  const shift = BigInt(bits);
  const isOdd = (value >> shift) & 1n;
  return (value + (1n << (shift - 1n)) - 1n + isOdd) >> shift;
}

function round(significand: bigint, exponent: number): LongDouble {
  if (significand === 0n) return ZERO;
  const bits = bitLength(significand);
  // Every operation ends here, and its time grows with the size of the exact result.
  chargeWork(2 * COST.number + (bits + Math.abs(exponent)) * COST.step);
  const excess = Math.max(bits - PRECISION_BITS, MIN_EXPONENT - exponent, 0);
  const magnitude = shiftRounding(abs(significand), excess);
  const rounded = { significand: magnitude, exponent: exponent + excess };
  const result = isInfinite(rounded) ? INFINITE : rounded;
  return significand < 0n ? negate(result) : result;
}

/** The rounded sum. Infinite if an operand is, which includes the case that IEEE 754 calls NaN. */
export function add(a: LongDouble, b: LongDouble): LongDouble {
  if (isInfinite(a)) return a;
  if (isInfinite(b)) return b;
  return round(...exactSum(a, b));
}

export function isLess(a: LongDouble, b: LongDouble): boolean {
  return exactSum(a, negate(b))[0] < 0n;
}

function exactSum(a: LongDouble, b: LongDouble): [significand: bigint, exponent: number] {
  const exponent = Math.min(a.exponent, b.exponent);
  const scaled = (value: LongDouble): bigint =>
    value.significand << BigInt(value.exponent - exponent);
  return [scaled(a) + scaled(b), exponent];
}

function fromDecimal(digits: bigint, exponent: number): LongDouble {
  if (Math.abs(exponent) > MAX_DECIMAL_EXPONENT) return INFINITE;
  const power = 10n ** BigInt(Math.abs(exponent));
  if (exponent >= 0) return round(digits * power, 0);
  // Two extra bits, and a last one that records a remainder, decide the rounding.
  const shift = bitLength(power) + PRECISION_BITS + 2;
  const dividend = digits << BigInt(shift);
  return round(((dividend / power) << 1n) | (dividend % power === 0n ? 0n : 1n), -shift - 1);
}

function fromBinary(digits: bigint, exponent: number): LongDouble {
  return Math.abs(exponent) > MAX_BINARY_EXPONENT ? INFINITE : round(digits, exponent);
}

/** The syntax of C's `strtold`, without spaces, NaN and numbers that overflow or round to zero. */
export function parseLongDouble(bytes: Buffer, message = NOT_A_FLOAT): LongDouble {
  if (bytes.length > MAX_TEXT_BYTES) throw new ReplyError(message);
  const text = bytes.toString('latin1');
  const infinity = INFINITY.exec(text);
  if (infinity !== null) return infinity[1] === '-' ? negate(INFINITE) : INFINITE;
  const decimal = DECIMAL.exec(text);
  const parts = decimal ?? HEXADECIMAL.exec(text);
  if (parts === null) throw new ReplyError(message);
  const [, sign, whole = '', fraction = '', exponent = '0'] = parts;
  const digits = BigInt(`${decimal === null ? '0x' : ''}${whole}${fraction}`);
  if (digits === 0n) return ZERO;
  const value =
    decimal === null
      ? fromBinary(digits, Number(exponent) - 4 * fraction.length)
      : fromDecimal(digits, Number(exponent) - fraction.length);
  if (value.significand === 0n || isInfinite(value)) throw new ReplyError(message);
  return sign === '-' ? negate(value) : value;
}

/** A finite number with 17 decimals, without trailing zeros and without an exponent. */
export function formatLongDouble({ significand, exponent }: LongDouble): string {
  const scaled = shiftRounding(abs(significand) * DECIMAL_SCALE, -exponent);
  const digits = scaled.toString().padStart(DECIMALS + 1, '0');
  const sign = significand < 0n && scaled !== 0n ? '-' : '';
  const fraction = digits.slice(-DECIMALS).replace(/0+$/, '');
  return `${sign}${digits.slice(0, -DECIMALS)}${fraction === '' ? '' : '.'}${fraction}`;
}
