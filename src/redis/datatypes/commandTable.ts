/** All Redis commands on keys. */

import { COST, chargeWork } from '../../base/workBudget.js';
import { error, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { BITMAP_COMMANDS } from './bitmaps.js';
import { COUNTER_COMMANDS } from './counters.js';
import { EXPIRY_COMMANDS } from './expiry.js';
import { HASH_COMMANDS } from './hashes.js';
import { KEY_COMMANDS } from './keys.js';
import type { Keyspace } from './keyspace.js';
import { LIST_COMMANDS } from './lists.js';
import { NameTable } from './nameTable.js';
import { type Arguments, arityError, hasValidArity, type KeyspaceCommand } from './redisCommand.js';
import { RESTORE_COLLECTION_COMMAND } from './restoreCollection.js';
import { SET_ALGEBRA_COMMANDS } from './setAlgebra.js';
import { SET_COMMANDS } from './sets.js';
import { SORTED_SET_RANGE_COMMANDS } from './sortedSetRanges.js';
import { SORTED_SET_COMMANDS } from './sortedSets.js';
import { STRING_COMMANDS } from './strings.js';

export const KEYSPACE_COMMANDS: readonly KeyspaceCommand[] = [
  ...STRING_COMMANDS,
  ...COUNTER_COMMANDS,
  ...BITMAP_COMMANDS,
  ...KEY_COMMANDS,
  ...EXPIRY_COMMANDS,
  ...HASH_COMMANDS,
  ...LIST_COMMANDS,
  ...SET_COMMANDS,
  ...SORTED_SET_COMMANDS,
  ...SORTED_SET_RANGE_COMMANDS,
  ...SET_ALGEBRA_COMMANDS,
];

/** With the command that clients cannot send. */
export const CALLABLE_COMMANDS = [...KEYSPACE_COMMANDS, RESTORE_COLLECTION_COMMAND];

const BY_NAME = new Map(CALLABLE_COMMANDS.map((command) => [command.name, command]));
const BY_BYTES = new NameTable(CALLABLE_COMMANDS);
/** Redis quotes at most this much of a name, and of the arguments, in an error. */
export const QUOTED_BYTES = 128;

/** An argument as the name of a command or subcommand, in lower case. */
export function commandNameOf(bytes: Buffer | undefined): string {
  return bytes?.toString('latin1', 0, QUOTED_BYTES).toLowerCase() ?? '';
}

/** `name` is in any case; a subcommand is `parent|name`. */
export function findKeyspaceCommand(name: string): KeyspaceCommand | undefined {
  return BY_NAME.get(name) ?? BY_NAME.get(name.toLowerCase());
}

/** The command or subcommand that `args` name. */
export function keyspaceCommandOf(args: Arguments): KeyspaceCommand | undefined {
  const name = args[0];
  if (name === undefined) return undefined;
  return (
    BY_BYTES.find(name, 0, name.length) ??
    BY_NAME.get(`${commandNameOf(name)}|${commandNameOf(args[1])}`)
  );
}

export function unknownCommandError(args: Arguments): string {
  const name = args[0]?.toString('utf8', 0, QUOTED_BYTES) ?? '';
  let quoted = '';
  for (let at = 1; at < args.length && quoted.length < QUOTED_BYTES; at++) {
    quoted += `'${args[at]?.toString('utf8', 0, QUOTED_BYTES - quoted.length)}' `;
  }
  const rest = args.length > 1 ? `, with args beginning with: ${quoted}` : '';
  return `ERR unknown command '${name}'${rest}`.replace(/[\r\n]/g, ' ');
}

/**
 * An unknown command, a wrong arity and a `ReplyError` all become error replies. It charges the
 * running budget for one pass over the arguments; a command charges for all else that it does.
 */
export function runCommand(
  keyspace: Keyspace,
  args: Arguments,
  command = keyspaceCommandOf(args),
): Reply {
  let bytes = 0;
  for (const { length } of args) bytes += length;
  chargeWork(COST.command + args.length * COST.object + bytes * COST.byte);
  if (command === undefined) return error(unknownCommandError(args));
  if (!hasValidArity(command, args)) return error(arityError(command));
  try {
    keyspace.beginCommand?.(command.name, args);
    return command.run(keyspace, args);
  } catch (thrown) {
    if (thrown instanceof ReplyError) return error(thrown.message);
    throw thrown;
  }
}
