/** The rows of the core's command table (`assembly/redis/table.ts`). */
import { stringIn } from '../../store/core.js';
import { NameTable } from './nameTable.js';
import type { Arguments, CommandGroup, KeySpec, KeyspaceCommand } from './redisCommand.js';
import { constant, constants, tableCore, tableMemory } from './tableCore.js';

const ROW = constants('ROW_', ['FLAGS', 'ARITY', 'KEYS', 'NAME', 'GROUP', 'SUMMARY', 'EXAMPLE']);
const FLAG = constants('', ['WRITES', 'LOOKS_UP', 'GROWS', 'IS_INTERNAL', 'IS_BLIND', 'BLOCKS']);
const NATIVE_NAMES = ['get', 'set', 'delete', 'touch', 'incr'];

/** The bits of a row's flags that stand for these native commands. */
export function nativeFlagsOf(names: readonly string[]): number {
  const known = names.filter((name) => NATIVE_NAMES.includes(name));
  return known.reduce((flags, name) => flags | constant(`AS_${name.toUpperCase()}`), 0);
}

function stringAt(pointerAt: number): string {
  return stringIn(tableMemory, tableMemory.readUInt32LE(pointerAt));
}

function keySpecAt(at: number): KeySpec {
  if (tableMemory.readInt32LE(at) === (constant('KEY_AND_STORE') | 0))
    return { first: 1, last: 1, step: 1, hasStore: true };
  if (tableMemory.readUInt32LE(at) === constant('KEYS_AFTER_STREAMS'))
    return { afterStreams: true };
  const [first = 0, , step = 0, countAt = 0] = tableMemory.subarray(at, at + 4);
  if (countAt !== 0) return { countAt, step, hasDestination: first !== 0 };
  return first === 0 ? NO_KEYS : { first, last: tableMemory.readInt8(at + 1), step };
}

function rowAt(at: number, index: number): KeyspaceCommand {
  const flags = tableMemory.readUInt32LE(at + ROW.FLAGS);
  return {
    index,
    name: stringAt(at + ROW.NAME),
    arity: tableMemory.readInt32LE(at + ROW.ARITY),
    group: stringAt(at + ROW.GROUP) as CommandGroup,
    category: flags & FLAG.WRITES ? 'write' : 'read',
    countsAs: NATIVE_NAMES.filter((name) => flags & nativeFlagsOf([name])),
    keys: keySpecAt(at + ROW.KEYS),
    summary: stringAt(at + ROW.SUMMARY),
    example: stringAt(at + ROW.EXAMPLE),
    looksUp: (flags & FLAG.LOOKS_UP) !== 0,
    grows: (flags & FLAG.GROWS) !== 0,
    mayBeBlind: (flags & FLAG.IS_BLIND) !== 0,
    blocks: (flags & FLAG.BLOCKS) !== 0,
    isInternal: (flags & FLAG.IS_INTERNAL) !== 0,
    takesSha: stringAt(at + ROW.NAME).startsWith('evalsha'),
  };
}

function readRows(): KeyspaceCommand[] {
  tableMemory.writeUInt32LE(constant('STATIC_END'), constant('H_WORKSPACES_AT'));
  const workspace = tableCore.attachWorkspace();
  const length = tableMemory.readUInt32LE(workspace + constant('W_ROW_COUNT'));
  const first = workspace + constant('W_ROWS');
  return Array.from({ length }, (_, n) => rowAt(first + n * constant('ROW_BYTES'), n));
}

export const NO_KEYS: KeySpec = { first: 1, last: 0, step: 1 };

/** By `index`. They include PING, ECHO, the scripts, and the commands that only a CALL may have. */
export const ROWS: readonly KeyspaceCommand[] = readRows();

/** The commands on keys that a client can send: the data commands, and the scripts. */
export const KEYED_COMMANDS = ROWS.filter(
  ({ keys, isInternal }) => keys !== NO_KEYS && !isInternal,
);

/** The data commands. */
export const KEYSPACE_COMMANDS = KEYED_COMMANDS.filter(({ group }) => group !== 'scripting');

const BY_NAME = new Map(ROWS.map((command) => [command.name, command]));
const BY_BYTES = new NameTable(ROWS);

/** Redis quotes at most this much of a name, and of the arguments, in an error. */
export const QUOTED_BYTES = 128;

/** An argument as the name of a command or subcommand, in lower case. */
export function commandNameOf(bytes: Buffer | undefined): string {
  return bytes?.toString('latin1', 0, QUOTED_BYTES).toLowerCase() ?? '';
}

/** The command, but not the subcommand, with the name `bytes[at, end)`. */
export function commandNamed(bytes: Uint8Array, at: number, end: number) {
  return BY_BYTES.find(bytes, at, end);
}

const MIN_INTERNAL_LENGTH = Math.min(
  ...ROWS.filter(({ isInternal }) => isInternal).map(({ name }) => name.length),
);

/** Whether `bytes[at, end)` names an internal command. Most names are too short for a lookup. */
export function isInternalName(bytes: Uint8Array, at: number, end: number): boolean {
  return end - at >= MIN_INTERNAL_LENGTH && commandNamed(bytes, at, end)?.isInternal === true;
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
