/** The commands that do the work of one native request for each of their keys. */
import type { FrameWriter } from '../../protocol/frameWriter.js';
import {
  type ArgumentRanges,
  appendArgument,
  beginRequest,
  endOf,
  endRequest,
  isKey,
  lengthOf,
  startOf,
} from '../../protocol/resp/argumentRanges.js';
import type { CommandBytes } from '../../protocol/resp/call.js';
import { FLAG_NO_VALUE, OP_DELETE, OP_GET, OP_SET } from '../../protocol/wire.js';
import type { CallLimits } from '../../security/callLimits.js';
import { findKeyspaceCommand } from './commandTable.js';
import { NameTable } from './nameTable.js';
import type { KeyspaceCommand } from './redisCommand.js';

export interface MultiKeyCommand {
  readonly name: string;
  /** The general implementation, whose permissions apply. */
  readonly row: KeyspaceCommand;
  readonly opcode: number;
  readonly flags: number;
  /** The number of arguments for each key: 2 if a value follows it. */
  readonly step: number;
  /** The keys' values, the number of keys that were found, or OK. */
  readonly reply: 'values' | 'count' | 'ok';
}

function command(name: string, opcode: number, flags: number, reply: MultiKeyCommand['reply']) {
  const row = findKeyspaceCommand(name) as KeyspaceCommand;
  return { name, row, opcode, flags, step: row.keys.step ?? 1, reply };
}

export const MULTI_KEY_COMMANDS: readonly MultiKeyCommand[] = [
  command('mget', OP_GET, 0, 'values'),
  command('exists', OP_GET, FLAG_NO_VALUE, 'count'),
  command('touch', OP_GET, FLAG_NO_VALUE, 'count'),
  command('del', OP_DELETE, 0, 'count'),
  command('unlink', OP_DELETE, 0, 'count'),
  command('mset', OP_SET, 0, 'ok'),
];

const BY_NAME = new NameTable(MULTI_KEY_COMMANDS);

/** Returns undefined for another command, and for one whose arguments may be invalid. */
export function multiKeyCommandOf(
  args: CommandBytes,
  maxValueBytes: number,
): MultiKeyCommand | undefined {
  const found = BY_NAME.find(args.bytes, startOf(args, 0), endOf(args, 0));
  if (found === undefined) return undefined;
  const { step } = found;
  if (args.count === 1 || (args.count - 1) % step !== 0) return undefined;
  for (let n = 1; n < args.count; n += step)
    if (!isKey(args, n) || (step === 2 && lengthOf(args, n + 1) > maxValueBytes)) return undefined;
  return found;
}

/** Whether the limits refuse neither the command, nor any of its keys or values. */
export function permitsEachKey(
  limits: CallLimits,
  { row, step }: MultiKeyCommand,
  args: ArgumentRanges,
  database: number,
): boolean {
  if (limits.checkCommand(row) !== undefined) return false;
  for (let n = 1; n < args.count; n += step) {
    if (!limits.permitsKey(row, args.view, startOf(args, n), endOf(args, n), database))
      return false;
    if (step === 2 && lengthOf(args, n + 1) > limits.maxValueBytes) return false;
  }
  return true;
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
