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
