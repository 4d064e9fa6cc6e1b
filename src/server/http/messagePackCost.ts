/**
 * Charges the conversion of MessagePack to JSON before msgpackr builds anything. Any client can
 * store any bytes as MessagePack, and some of msgpackr's extensions cost far more than their size.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import {
  endOf,
  isArray,
  isBetween,
  isExtension,
  isString,
  lengthBytesOf,
} from '../../protocol/messagePackTokens.js';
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
    if (!isExtension(first)) continue;
    const typeAt = at + 1 + lengthBytesOf(first);
    if (!chargeExtension(bytes, typeAt, end)) return false;
  }
  return true;
}
