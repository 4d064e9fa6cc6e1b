/**
 * Charges the conversion of MessagePack to JSON before msgpackr builds anything. Any client can
 * store any bytes as MessagePack, and some of msgpackr's extensions cost far more than their size.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { MAX_VALUE_DEPTH } from '../../protocol/valueValidation.js';
import { chargeTree, scanCost, shapeOf } from '../operations/jsonShape.js';

const EXTENSION = {
  bigint: 0x42,
  json: 0x4a,
  bundle: 0x62,
  error: 0x65,
  record: 0x72,
  set: 0x73,
  typedArray: 0x74,
  regExp: 0x78,
} as const;

/** Compiling the function of a record, or a byte of a regular expression at its worst. */
const COMPILE_COST = 100;
/** Printing a bigint takes up to quadratic time. This is for the square of its bytes. */
const BIGINT_COST = 0.0005;

const FIRST_SIZED = 0xc4;
/** From `FIRST_SIZED` to 0xdf: the bytes after the first that hold a length, and the fixed ones. */
const LENGTH_BYTES = [1, 2, 4, 1, 2, 4, ...new Array<number>(15).fill(0), 1, 2, 4, 0, 0, 0, 0];
const FIXED_BYTES = [
  ...[0, 0, 0, 1, 1, 1], // bin and ext
  ...[4, 8, 1, 2, 4, 8, 1, 2, 4, 8], // numbers
  ...[2, 3, 5, 9, 17], // fixext
  ...[0, 0, 0, 2, 4, 2, 4], // str, array and map
];

const isBetween = (byte: number, low: number, high: number): boolean => byte >= low && byte <= high;
const isArray = (first: number): boolean =>
  isBetween(first, 0x90, 0x9f) || isBetween(first, 0xdc, 0xdd);
const isString = (first: number): boolean =>
  isBetween(first, 0xa0, 0xbf) || isBetween(first, 0xd9, 0xdb);

/** The end of the token at `at`. The elements of an array or a map are tokens of their own. */
function endOf(bytes: Buffer, at: number): number {
  const first = bytes[at] as number;
  if (isBetween(first, 0xa0, 0xbf)) return at + 1 + (first & 0x1f);
  if (!isBetween(first, FIRST_SIZED, 0xdf)) return at + 1;
  const lengthBytes = LENGTH_BYTES[first - FIRST_SIZED] as number;
  const end = at + 1 + lengthBytes + (FIXED_BYTES[first - FIRST_SIZED] as number);
  return lengthBytes === 0 || end > bytes.length
    ? end
    : end + bytes.readUIntBE(at + 1, lengthBytes);
}

/** The type is at `typeAt`. Some extensions take the value at `end` as their content. */
function chargeExtension(bytes: Buffer, typeAt: number, end: number): boolean {
  const type = bytes[typeAt];
  const size = end - typeAt - 1;
  const next = bytes[end] ?? 0;
  if (type === EXTENSION.bigint) chargeWork(size * size * BIGINT_COST);
  else if (type === EXTENSION.record) chargeWork(COMPILE_COST);
  else if (type === EXTENSION.typedArray) chargeTree({ objects: 0, members: 0, scalars: size });
  else if (type === EXTENSION.json) {
    const text = bytes.subarray(typeAt + 1, end);
    chargeWork(scanCost(text));
    const shape = shapeOf(text, MAX_VALUE_DEPTH);
    chargeTree(shape);
    return shape.verdict === 'valid';
  } else if (type === EXTENSION.regExp) {
    // An array of the source and the flags.
    if (next !== 0x92 || !isString(bytes[end + 1] ?? 0)) return false;
    chargeWork((endOf(bytes, end + 1) - end) * COMPILE_COST);
  }
  if (type === EXTENSION.set) return isArray(next);
  // A bundle of strings makes the decoder jump to other tokens, and an error prints its content.
  return type !== EXTENSION.bundle && type !== EXTENSION.error;
}

/** Returns false if the value must not be decoded. Throws like `chargeWork`. */
export function chargeConversion(value: Uint8Array): boolean {
  const bytes = asBuffer(value);
  chargeWork(bytes.length * COST.step);
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    const first = bytes[at] as number;
    end = endOf(bytes, at);
    if (end > bytes.length) return false;
    // With records, a byte that is otherwise a small integer stands for an object.
    const isScalar = first < 0x40 || first >= 0xe0 || isBetween(first, 0xca, 0xd3);
    chargeObjects(isScalar ? 1 / 4 : 1);
    chargeWork(COST.number);
    if (!isBetween(first, 0xc7, 0xc9) && !isBetween(first, 0xd4, 0xd8)) continue;
    const typeAt = at + 1 + (LENGTH_BYTES[first - FIRST_SIZED] as number);
    if (!chargeExtension(bytes, typeAt, end)) return false;
  }
  return true;
}
