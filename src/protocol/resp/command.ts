/**
 * Commands in RESP: `*` count CRLF, and for each argument `$` length CRLF bytes CRLF. The core
 * parses what a client sends (`assembly/redis/parser.ts`). The host finds the arguments only of the
 * commands that it runs or divides itself.
 */
import { chargeObjects } from '../../base/workBudget.js';
import type { FrameWriter } from '../frameWriter.js';

const CR = 0x0d;
const LF = 0x0a;
export const CRLF = 0x0d0a;
const ZERO = 0x30;
export const ARRAY = 0x2a;
export const BULK = 0x24;
const MIN_ARGUMENT_BYTES = 6;
const NO_BYTES = new Uint8Array(0);

export function digitsOf(value: number): number {
  let digits = 1;
  for (let limit = 10; value >= limit; limit *= 10) digits++;
  return digits;
}

/**
 * Appends a type, a number below 2^31, and CRLF. Returns the offset of `extra` more bytes, which
 * the caller must fill in.
 */
export function writeHeader(writer: FrameWriter, type: number, value: number, extra = 0): number {
  const digits = value < 10 ? 1 : value < 100 ? 2 : digitsOf(value);
  const at = writer.extend(digits + 3 + extra);
  const { bytes } = writer;
  bytes[at] = type;
  let rest = value | 0;
  for (let to = at + digits; rest >= 10; to--, rest = (rest / 10) | 0)
    bytes[to] = ZERO + (rest % 10);
  bytes[at + 1] = ZERO + rest;
  bytes[at + digits + 1] = CR;
  bytes[at + digits + 2] = LF;
  return at + digits + 3;
}

export function endLine(writer: FrameWriter): void {
  const at = writer.extend(2);
  writer.view.setUint16(at, CRLF);
}

/** The bytes that `writeCommand` appends. */
export function encodedSizeOf(args: readonly Uint8Array[]): number {
  let bytes = digitsOf(args.length) + 3;
  for (const { length } of args) bytes += digitsOf(length) + length + 5;
  return bytes;
}

/** Appends a command, or the first arguments of one that has `count`. */
export function writeCommand(
  writer: FrameWriter,
  args: readonly Uint8Array[],
  count = args.length,
): void {
  writeHeader(writer, ARRAY, count);
  for (const argument of args) {
    writeHeader(writer, BULK, argument.length);
    writer.data(argument);
    endLine(writer);
  }
}

/** A cursor over the arguments of a command, of which the first is its name. */
export class ArgumentReader {
  count = 0;
  /** The current argument is `bytes[at, end)`. */
  at = 0;
  end = 0;
  bytes: Uint8Array = NO_BYTES;
  #limit = 0;

  /** Starts on the command `bytes[at, end)`. If that is malformed, `count` may be 0. */
  reset(bytes: Uint8Array, at: number, end: number): this {
    this.bytes = bytes;
    this.#limit = end;
    const count = this.#readHeader(at, ARRAY);
    this.count = count > 0 && count * MIN_ARGUMENT_BYTES <= end - this.at ? count : 0;
    this.end = this.at - 2;
    return this;
  }

  /** Advances to the next argument; false after the last one, or at a malformed one. */
  next(): boolean {
    const length = this.#readHeader(this.end + 2, BULK);
    if (length < 0 || this.at + length + 2 > this.#limit) return false;
    this.end = this.at + length;
    return true;
  }

  /** Returns -1 if there is none. */
  #readHeader(start: number, type: number): number {
    const { bytes } = this;
    if (start >= this.#limit || bytes[start] !== type) return -1;
    let value = 0;
    let at = start + 1;
    for (; at < this.#limit && bytes[at] !== CR; at++) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) return -1;
      value = 10 * value + digit;
    }
    this.at = at + 2;
    return value;
  }
}

const reader = new ArgumentReader();

/**
 * Views on the first `max` arguments of `bytes[at, end)`; undefined if it is malformed. Charges the
 * running budget for them.
 */
export function decodeCommand<Bytes extends Uint8Array>(
  bytes: Bytes,
  at = 0,
  end = bytes.length,
  max = Number.POSITIVE_INFINITY,
): Bytes[] | undefined {
  const count = Math.min(reader.reset(bytes, at, end).count, max);
  const args: Bytes[] = [];
  try {
    chargeObjects(count);
    while (args.length < count && reader.next())
      args.push(bytes.subarray(reader.at, reader.end) as Bytes);
    return count > 0 && args.length === count ? args : undefined;
  } finally {
    reader.reset(NO_BYTES, 0, 0);
  }
}
