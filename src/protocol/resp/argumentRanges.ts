/** A command whose arguments stay in the buffer that they arrived in, and its native requests. */
import { needsPrefix, PREFIX_BYTES, PREFIX_MARK } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import { viewOf } from '../bytes.js';
import type { FrameWriter } from '../frameWriter.js';
import * as wire from '../wire.js';
import type { CommandBytes } from './call.js';
import { copyRange } from './replyWriter.js';

export interface ArgumentRanges extends CommandBytes {
  /** A view of `bytes`. */
  readonly view: DataView;
}

// V8 folds the constants of this module, but loads and checks an imported one at each use.
const { REQUEST_HEADER_BYTES, FIELD_FLAGS } = wire;
const MAX_NAME_BYTES = wire.MAX_KEY_BYTES - PREFIX_BYTES;
const TWO_32 = 2 ** 32;

export const startOf = ({ bounds }: CommandBytes, n: number): number => bounds[2 * n] as number;
export const endOf = ({ bounds }: CommandBytes, n: number): number => bounds[2 * n + 1] as number;
export const lengthOf = (args: CommandBytes, n: number): number =>
  endOf(args, n) - startOf(args, n);

/** The bytes from the first argument to the end of the last. */
export const spanOf = (args: CommandBytes): number =>
  endOf(args, args.count - 1) - startOf(args, 0);

/** The slot of the key that is argument `n`. */
export const slotOfArgument = (args: CommandBytes, n: number): number =>
  slotOfName(args.bytes, startOf(args, n), endOf(args, n));

/** Whether argument `n` can be a key in every database. */
export function isKey(args: CommandBytes, n: number): boolean {
  const length = lengthOf(args, n);
  return length > 0 && length <= MAX_NAME_BYTES;
}

/** Copies the arguments, with room for the prefix of a database before each. */
export function rangesOf(args: readonly Uint8Array[]): ArgumentRanges {
  const bytes = new Uint8Array(args.reduce((sum, { length }) => sum + PREFIX_BYTES + length, 0));
  const bounds = new Int32Array(2 * args.length);
  let at = 0;
  for (const [n, argument] of args.entries()) {
    bounds[2 * n] = at + PREFIX_BYTES;
    bytes.set(argument, at + PREFIX_BYTES);
    at += PREFIX_BYTES + argument.length;
    bounds[2 * n + 1] = at;
  }
  return { bytes, view: viewOf(bytes), bounds, count: args.length };
}

export function appendArgument(frame: FrameWriter, args: ArgumentRanges, n: number): void {
  copyRange(args.view, startOf(args, n), endOf(args, n), frame);
}

/**
 * Appends a request up to its key, which is argument `n`. `flags` select at most one optional
 * field. The value may follow, and `endRequest` must.
 */
export function beginRequest(
  frame: FrameWriter,
  opcode: number,
  flags: number,
  field: number,
  database: number,
  args: ArgumentRanges,
  n: number,
): void {
  const keyAt = startOf(args, n);
  const keyEnd = endOf(args, n);
  const prefixBytes = needsPrefix(database, args.bytes, keyAt, keyEnd) ? PREFIX_BYTES : 0;
  const start = frame.extend(REQUEST_HEADER_BYTES);
  const { view } = frame;
  view.setInt32(start + 8, opcode, true);
  view.setInt32(start + 12, flags | ((prefixBytes + keyEnd - keyAt) << 16), true);
  view.setInt32(start + 16, 0, true);
  if ((flags & FIELD_FLAGS) !== 0) {
    frame.u32(field | 0);
    frame.u32(Math.floor(field / TWO_32));
  }
  if (prefixBytes !== 0) frame.u16(PREFIX_MARK | (database << 8));
  copyRange(args.view, keyAt, keyEnd, frame);
}

/** Completes the request that began at `start`. */
export function endRequest(frame: FrameWriter, start: number, id: number): void {
  frame.view.setInt32(start, frame.at - start, true);
  frame.view.setInt32(start + 4, id, true);
}
