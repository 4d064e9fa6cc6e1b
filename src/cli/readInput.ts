import { readFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { InputError } from '../base/errors.js';
import type { Context } from './context.js';

/** Reads the argument, standard input if that is `-`, or the file. `noun` names the argument. */
export async function readInput(
  noun: string,
  argument: string | undefined,
  file: string | undefined,
  { stdin }: Context,
): Promise<Buffer> {
  if ((argument === undefined) === (file === undefined))
    throw new InputError(`specify exactly one of: ${noun}, - for standard input, or --file FILE`);
  if (file !== undefined) return readFileSync(file);
  return argument === '-' ? buffer(stdin) : Buffer.from(argument ?? '');
}

const BYTE_ORDER_MARK = Buffer.from('\ufeff');

/** For JSON and scripts, of which the mark that an editor has added is no part. */
export function withoutByteOrderMark(bytes: Buffer): Buffer {
  const { length } = BYTE_ORDER_MARK;
  return BYTE_ORDER_MARK.equals(bytes.subarray(0, length)) ? bytes.subarray(length) : bytes;
}
