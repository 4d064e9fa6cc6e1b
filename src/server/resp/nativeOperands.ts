/** Parses numbers among a command's arguments, and writes the operands of ELEMENTS and EDIT. */
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { type ArgumentRanges, endOf, startOf } from '../../protocol/resp/argumentRanges.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';

/** A number with this many digits is exact as a double. */
const MAX_DIGITS = 15;
/** An index with this many digits fits an i32. */
const MAX_INDEX_DIGITS = 9;
/** It keeps the power of ten that divides a score exact. */
const MAX_SCORE_BYTES = 22;
const SCORE_BYTES = 8;
const ZERO = 0x30;
const MINUS = 0x2d;
const POINT = 0x2e;

function positiveInteger(bytes: Uint8Array, at: number, end: number): number {
  if (end - at > MAX_DIGITS || bytes[at] === ZERO) return 0;
  let value = 0;
  for (let index = at; index < end; index++) {
    const digit = (bytes[index] as number) - ZERO;
    if (digit < 0 || digit > 9) return 0;
    value = value * 10 + digit;
  }
  return value;
}

/** A positive integer in its shortest form, or 0 if the argument is anything else. */
export function positiveArgument(args: ArgumentRanges, n: number): number {
  return positiveInteger(args.bytes, startOf(args, n), endOf(args, n));
}

/** Returns false unless the argument is a small integer in its shortest form. */
export function appendIndex(frame: FrameWriter, args: ArgumentRanges, n: number): boolean {
  const { bytes } = args;
  const at = startOf(args, n);
  const end = endOf(args, n);
  if (end - at > MAX_INDEX_DIGITS) return false;
  const isNegative = bytes[at] === MINUS;
  const magnitude = positiveInteger(bytes, isNegative ? at + 1 : at, end);
  frame.u32(isNegative ? 0 - magnitude : magnitude);
  return magnitude !== 0 || (end - at === 1 && bytes[at] === ZERO);
}

/** Appends an element in packed form, from argument `n` on. False if it is not translated. */
export type AppendElement = (frame: FrameWriter, args: ArgumentRanges, n: number) => boolean;

/** `member` */
export const appendMember: AppendElement = (frame, args, n) => {
  const at = startOf(args, n);
  const end = endOf(args, n);
  frame.varint(end - at);
  copyRange(args.view, at, end, frame);
  return true;
};

/** `field value` */
export const appendField: AppendElement = (frame, args, n) =>
  appendMember(frame, args, n) && appendMember(frame, args, n + 1);

/** `score member` */
export const appendScored: AppendElement = (frame, args, n) => {
  const at = startOf(args, n + 1);
  const end = endOf(args, n + 1);
  frame.varint(SCORE_BYTES + end - at);
  if (!appendScore(frame, args.bytes, startOf(args, n), endOf(args, n))) return false;
  copyRange(args.view, at, end, frame);
  return true;
};

/**
 * Takes only a plain decimal other than -0 whose digits are exact as a double. One division then
 * rounds it correctly (Clinger, "How to Read Floating Point Numbers Accurately").
 */
function appendScore(frame: FrameWriter, bytes: Uint8Array, at: number, end: number): boolean {
  const isNegative = bytes[at] === MINUS;
  const first = isNegative ? at + 1 : at;
  if (first >= end || end - at > MAX_SCORE_BYTES) return false;
  let digits = 0;
  /** 0 before the point. */
  let divisor = 0;
  for (let index = first; index < end; index++) {
    const byte = bytes[index] as number;
    if (byte >= ZERO && byte <= ZERO + 9) {
      digits = digits * 10 + (byte - ZERO);
      divisor *= 10;
    } else if (byte === POINT && divisor === 0 && index > first) divisor = 1;
    else return false;
  }
  frame.f64((isNegative ? -digits : digits) / (divisor || 1));
  return digits <= Number.MAX_SAFE_INTEGER && !(isNegative && digits === 0);
}
