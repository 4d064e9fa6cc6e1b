/** The commands that describe the command table: COMMAND, and the HELP of commands on keys. */

import { matchesGlob } from '../../../protocol/resp/glob.js';
import {
  map,
  type Reply,
  ReplyError,
  SYNTAX_ERROR,
  set,
  status,
} from '../../../protocol/resp/reply.js';
import { argument, keyword } from '../../engine/arguments.js';
import { commandNameOf, KEYED_COMMANDS } from '../../engine/commandTable.js';
import {
  type Arguments,
  type CommandInfo,
  hasValidArity,
  type KeySpec,
  keysOf,
} from '../../engine/redisCommand.js';
import { helpFor, rowsOf } from '../commandRows.js';
import { inTurn } from '../inTurn.js';
import type { ServerCommand } from '../serverCommand.js';
import { flagsOf, KEYS_OF_SERVER_COMMANDS, SHARDED_CHANNELS } from './commandFlags.js';

export interface DescribedCommand extends CommandInfo {
  readonly keys?: KeySpec;
  readonly looksUp?: boolean;
}

type Table = ReadonlyMap<string, DescribedCommand>;

/** Bounds the reply to a request that repeats a name. */
const MAX_NAMES = 1024;
/** The error for an unknown subcommand refers to this. */
const OBJECT_HELP = [
  "OBJECT ENCODING: Returns the name of the Redis encoding that is closest to a value's.",
  'OBJECT FREQ, IDLETIME and REFCOUNT are not supported: Orlop keeps no such numbers for a key.',
];

/** The commands that the port runs, sorted by name. A server command takes precedence. */
export function describeCommands(serverCommands: readonly DescribedCommand[]): DescribedCommand[] {
  const table = new Map<string, DescribedCommand>(KEYED_COMMANDS.map((it) => [it.name, it]));
  for (const command of serverCommands)
    table.set(command.name, { ...table.get(command.name), ...command });
  return [...table.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Adds a row for each command that has only subcommands. */
function tableOf(commands: readonly DescribedCommand[]): Table {
  const table = new Map(commands.map((command) => [command.name, command]));
  for (const { name: full, group } of commands) {
    const [name = full] = full.split('|');
    const summary = `A container for ${name.toUpperCase()} subcommands.`;
    if (!table.has(name)) table.set(name, { name, arity: -2, group, category: undefined, summary });
  }
  return table;
}

function subcommandsOf(table: Table, parent: string): DescribedCommand[] {
  return [...table.values()].filter(({ name }) => name.startsWith(`${parent}|`));
}

function keyPositionsOf(keys: KeySpec | undefined): number[] {
  if (keys === undefined || 'afterStreams' in keys) return [0, 0, 0];
  if ('countAt' in keys) return keys.hasDestination ? [1, 1, 1] : [0, 0, 0];
  return [keys.first, keys.last, keys.step];
}

function infoOf(table: Table, command: DescribedCommand): Reply {
  const {
    name,
    arity,
    keys = KEYS_OF_SERVER_COMMANDS.get(name) ?? SHARDED_CHANNELS.get(name),
  } = command;
  const flags = set(flagsOf(command).map(status));
  const subcommands = subcommandsOf(table, name).map((one) => infoOf(table, one));
  // The empty sets are the ACL categories, the tips and the key specifications.
  return [name, arity, flags, ...keyPositionsOf(keys), set([]), set([]), set([]), subcommands];
}

function docsOf(table: Table, commands: readonly DescribedCommand[]): Reply {
  return map(
    commands.flatMap((command) => {
      const subcommands = subcommandsOf(table, command.name);
      const nested = subcommands.length > 0 ? ['subcommands', docsOf(table, subcommands)] : [];
      return [command.name, map(['summary', command.summary, 'group', command.group, ...nested])];
    }),
  );
}

function topLevel(table: Table): DescribedCommand[] {
  return [...table.values()].filter(({ name }) => !name.includes('|'));
}

/** The commands that the arguments name, or all if there are none. */
function selected(table: Table, args: Arguments): (DescribedCommand | undefined)[] {
  if (args.length > 2 + MAX_NAMES) throw new ReplyError(`ERR more than ${MAX_NAMES} command names`);
  return args.length > 2
    ? args.slice(2).map((name) => table.get(commandNameOf(name)))
    : topLevel(table);
}

function listInfo(table: Table, args: Arguments): Reply {
  return selected(table, args).map((command) => (command ? infoOf(table, command) : null));
}

function listDocs(table: Table, args: Arguments): Reply {
  const known = selected(table, args).filter((command) => command !== undefined);
  return docsOf(table, known);
}

function listNames(table: Table, args: Arguments): Reply {
  const names = [...table.keys()];
  if (args.length === 2) return names;
  if (args.length !== 5 || keyword(args[2]) !== 'FILTERBY') throw new ReplyError(SYNTAX_ERROR);
  const filter = keyword(args[3]);
  if (filter === 'MODULE') return [];
  if (filter === 'ACLCAT') throw new ReplyError('ERR Orlop has roles in place of ACL categories');
  if (filter !== 'PATTERN') throw new ReplyError(SYNTAX_ERROR);
  const pattern = Buffer.from(commandNameOf(argument(args, 4)), 'latin1');
  return names.filter((name) => matchesGlob(pattern, Buffer.from(name)));
}

function getKeys(table: Table, args: Arguments): Reply {
  const words = args.slice(2);
  const name = commandNameOf(words[0]);
  const command = table.get(`${name}|${commandNameOf(words[1])}`) ?? table.get(name);
  if (command === undefined || name.includes('|'))
    throw new ReplyError('ERR Invalid command specified');
  const spec = command.keys ?? KEYS_OF_SERVER_COMMANDS.get(command.name);
  if (spec === undefined) throw new ReplyError('ERR The command has no key arguments');
  if (!hasValidArity(command, words))
    throw new ReplyError('ERR Invalid number of arguments specified for command');
  const keys = keysOf(spec, words);
  if (keys.length > 0 || command.group === 'scripting') return keys;
  throw new ReplyError('ERR Invalid arguments specified for command');
}

/** `serverCommands` is called at the first use, because the table includes these commands. */
export function introspectionCommands(
  serverCommands: () => readonly DescribedCommand[],
): ServerCommand[] {
  let table: Table | undefined;
  const row = (name: string, arity: number, summary: string, run: typeof listInfo) =>
    rowsOf('server')(name, arity, summary, (client, args) =>
      inTurn(client, name, () => {
        table ??= tableOf(describeCommands(serverCommands()));
        return run(table, args);
      }),
    );
  return [
    row('command', -1, 'Describes all commands.', listInfo),
    row('command|count', 2, 'Counts the commands.', (all) => topLevel(all).length),
    row('command|info', -2, 'Returns the arity, flags and key positions of commands.', listInfo),
    row('command|list', -2, 'Lists the names of the commands.', listNames),
    row('command|docs', -2, 'Returns the summary and group of commands.', listDocs),
    row('command|getkeys', -3, 'Returns the keys of a command line.', getKeys),
    {
      ...row('object|help', 2, 'Lists the subcommands.', () => OBJECT_HELP.map(status)),
      group: 'generic',
    },
    ...['xgroup', 'xinfo'].map((parent) => ({
      ...row(`${parent}|help`, 2, 'Lists the subcommands.', (all) =>
        helpFor(subcommandsOf(all, parent)),
      ),
      group: 'stream' as const,
    })),
  ];
}
