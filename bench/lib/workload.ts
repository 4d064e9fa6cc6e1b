/**
 * The benchmark data: 16-byte keys (`key:` and twelve digits) and 100-byte values that repeat their
 * key, so that any response can be verified from the key alone.
 */

/** The drivers always log in with it. A node without users accepts any token. */
export const API_KEY = 'orlop-bench-key-that-protects-nothing';

/** Key size. */
export const KEY_BYTES = 16;
/** Value size, unless a benchmark chooses another. */
export const VALUE_BYTES = 100;

const PREFIX = 'key:';
const DIGITS = KEY_BYTES - PREFIX.length;
const ZERO = 48;

/** Writes key number `index` (below 10^12) at `at`. */
export function writeKey(bytes: Uint8Array, at: number, index: number): void {
  for (let i = 0; i < PREFIX.length; i++) bytes[at + i] = PREFIX.charCodeAt(i);
  let rest = index;
  for (let i = KEY_BYTES - 1; i >= PREFIX.length; i--) {
    const tenth = Math.floor(rest / 10);
    bytes[at + i] = ZERO + (rest - tenth * 10);
    rest = tenth;
  }
}

/** Writes the value of key number `index` at `at`. */
export function writeValue(
  bytes: Uint8Array,
  at: number,
  index: number,
  length = VALUE_BYTES,
): void {
  writeKey(bytes, at, index);
  for (let i = KEY_BYTES; i < length; i++) bytes[at + i] = bytes[at + i - KEY_BYTES] ?? 0;
}

/** Key number `index` as a string. */
export function keyText(index: number): string {
  return PREFIX + String(index).padStart(DIGITS, '0');
}

const expected = new Uint8Array(VALUE_BYTES);

/** Whether the bytes at `at` are the value of key number `index`. */
export function isValueOf(bytes: Uint8Array, at: number, index: number): boolean {
  writeValue(expected, 0, index);
  for (let i = 0; i < VALUE_BYTES; i++) {
    if (bytes[at + i] !== expected[i]) return false;
  }
  return true;
}

/** Whether the `length` bytes at `at` repeat their first `KEY_BYTES`. */
function repeatsKey(bytes: Uint8Array, at: number, length: number): boolean {
  const value = bytes.subarray(at, at + length);
  return Buffer.compare(value.subarray(KEY_BYTES), value.subarray(0, -KEY_BYTES)) === 0;
}

/** Throws unless the `length` bytes at `at` are the value of key number `index`. */
export function checkValue(
  bytes: Uint8Array,
  at: number,
  index: number,
  length = VALUE_BYTES,
): void {
  if (isValueOf(bytes, at, index) && (length === VALUE_BYTES || repeatsKey(bytes, at, length)))
    return;
  const got = Buffer.from(bytes.subarray(at, at + VALUE_BYTES)).toString('latin1');
  throw new Error(`wrong value for ${keyText(index)}: ${JSON.stringify(got)}`);
}
