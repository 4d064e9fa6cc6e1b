/** The Redis commands that do the work of one native request for each of their keys. */
import type { FrameWriter } from '../frameWriter.js';
import { FLAG_NO_VALUE, OP_DELETE, OP_GET, OP_SET } from '../wire.js';
import {
  type ArgumentRanges,
  appendArgument,
  beginRequest,
  endRequest,
  isKey,
  lengthOf,
} from './argumentRanges.js';
import { WordTable } from './wordTable.js';

export interface MultiKeyCommand {
  readonly name: string;
  readonly opcode: number;
  readonly flags: number;
  /** The number of arguments for each key: 2 if a value follows it. */
  readonly step: 1 | 2;
  /** The keys' values, the number of keys that were found, or OK. */
  readonly reply: 'values' | 'count' | 'ok';
}

export const MULTI_KEY_COMMANDS: readonly MultiKeyCommand[] = [
  { name: 'mget', opcode: OP_GET, flags: 0, step: 1, reply: 'values' },
  { name: 'exists', opcode: OP_GET, flags: FLAG_NO_VALUE, step: 1, reply: 'count' },
  { name: 'touch', opcode: OP_GET, flags: FLAG_NO_VALUE, step: 1, reply: 'count' },
  { name: 'del', opcode: OP_DELETE, flags: 0, step: 1, reply: 'count' },
  { name: 'unlink', opcode: OP_DELETE, flags: 0, step: 1, reply: 'count' },
  { name: 'mset', opcode: OP_SET, flags: 0, step: 2, reply: 'ok' },
];

const BY_NAME = new WordTable(MULTI_KEY_COMMANDS.map((command) => [command.name, command]));

/** Returns undefined for another command, and for one whose arguments may be invalid. */
export function multiKeyCommandOf(
  args: ArgumentRanges,
  maxValueBytes: number,
): MultiKeyCommand | undefined {
  const command = BY_NAME.find(args, 0);
  if (command === undefined) return undefined;
  const { step } = command;
  if (args.count === 1 || (args.count - 1) % step !== 0) return undefined;
  for (let n = 1; n < args.count; n += step)
    if (!isKey(args, n) || (step === 2 && lengthOf(args, n + 1) > maxValueBytes)) return undefined;
  return command;
}

/** Appends the request for the key that is argument `n`. */
export function appendKeyRequest(
  frame: FrameWriter,
  id: number,
  { opcode, flags, step }: MultiKeyCommand,
  database: number,
  args: ArgumentRanges,
  n: number,
): void {
  const start = frame.at;
  beginRequest(frame, opcode, flags, 0, database, args, n);
  if (step === 2) appendArgument(frame, args, n + 1);
  endRequest(frame, start, id);
}
