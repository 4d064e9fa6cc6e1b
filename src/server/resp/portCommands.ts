/** Finds a command by the bytes of its names, for the record of requests and the fast paths. */
import { NO_DATABASE } from '../../pipeline/requests/requestTable.js';
import { endOf, startOf } from '../../protocol/resp/argumentRanges.js';
import type { CommandBytes } from '../../protocol/resp/call.js';
import { countsLookups } from '../../redis/datatypes/lookups.js';
import { NameTable } from '../../redis/engine/nameTable.js';
import { fitsArity, keyPositionsIn } from '../../redis/engine/redisCommand.js';
import { type DescribedCommand, describeCommands } from './admin/introspectionCommands.js';
import { MAX_UNCHARGED_ARGUMENTS } from './dispatch.js';
import { NATIVE_COMMANDS, type NativeCommand } from './nativeCommands.js';
import { type RecordedCommand, TAG } from './recordedCommand.js';
import { SERVER_COMMANDS } from './serverCommandTable.js';

const NO_KEYS = [] as const;
/** The native commands that make a command without key positions a read or a write. */
const ON_KEYSPACE = ['get', 'scan', 'clear'];

/** They wait on purpose: for replicas, or for the check of a password. */
const UNTIMED = ['wait', 'auth', 'hello'];

function accessOf({ keys, category, countsAs = [] }: DescribedCommand): RecordedCommand['access'] {
  if (keys === undefined && !countsAs.some((name) => ON_KEYSPACE.includes(name))) return 'none';
  return category === 'read' ? 'read' : 'write';
}

function flagsOf({ name, group, keys }: DescribedCommand): number {
  const runsOthers = name === 'exec' || (group === 'scripting' && keys !== undefined);
  const lookups = countsLookups(name) ? TAG.OWN_LOOKUPS : runsOthers ? TAG.NESTED_LOOKUPS : 0;
  return TAG.TO_COUNT | (UNTIMED.includes(name) ? 0 : TAG.TO_TIME) | lookups;
}

export class PortCommand implements RecordedCommand {
  readonly protocol = 'resp';
  readonly tag: number;
  readonly command: string;
  /** The word that selects it, which for a subcommand is the second. */
  readonly name: string;
  readonly access: RecordedCommand['access'];
  readonly hasDatabase: boolean;
  readonly isCheap: boolean;
  readonly isPublish: boolean;
  readonly native: NativeCommand | undefined;
  subcommands: NameTable<PortCommand> | undefined;
  readonly #row: DescribedCommand;

  constructor(row: DescribedCommand, index: number) {
    const { name, group } = row;
    this.#row = row;
    this.command = name;
    this.name = name.slice(name.indexOf('|') + 1);
    this.access = accessOf(row);
    this.hasDatabase = name === 'exec' || (this.access !== 'none' && name !== 'flushall');
    this.tag = index | (this.hasDatabase ? 0 : NO_DATABASE << TAG.DATABASE_SHIFT) | flagsOf(row);
    this.isPublish = row.countsAs?.includes('publish') ?? false;
    this.native = NATIVE_COMMANDS.find((native) => native.name === name);
    // EXEC takes the cost of its commands.
    this.isCheap = this.native !== undefined || group === 'connection' || group === 'transactions';
  }

  firstKeyIn(args: CommandBytes): number {
    const { keys } = this.#row;
    if (keys === undefined || !fitsArity(this.#row, args.count)) return 0;
    if ('first' in keys) return keys.first;
    return args.count > MAX_UNCHARGED_ARGUMENTS ? 0 : (keyPositionsIn(keys, args)[0] ?? 0);
  }

  keysIn(args: CommandBytes): readonly number[] {
    const { keys } = this.#row;
    const first = this.firstKeyIn(args);
    if (keys === undefined || first === 0) return NO_KEYS;
    return args.count > MAX_UNCHARGED_ARGUMENTS ? [first] : keyPositionsIn(keys, args);
  }
}

/** Stands for commands that cannot run: all unknown ones, or a parent without a subcommand. */
function placeholder(name: string): DescribedCommand {
  return { name, arity: -1, group: 'connection', category: undefined, summary: '' };
}

const ROWS = describeCommands(SERVER_COMMANDS);
const NAMES = new Set(ROWS.map(({ name }) => name));
const PARENTS = [...new Set(ROWS.map(({ name }) => name.split('|')[0] as string))];

export const PORT_COMMANDS: readonly PortCommand[] = [
  placeholder('unknown'),
  ...ROWS,
  ...PARENTS.filter((name) => !NAMES.has(name)).map(placeholder),
].map((row, index) => new PortCommand(row, index));

const [UNKNOWN, ...KNOWN] = PORT_COMMANDS as [PortCommand, ...PortCommand[]];
const BY_NAME = new NameTable(KNOWN.filter(({ name, command }) => name === command));

for (const parent of KNOWN) {
  const subcommands = KNOWN.filter(({ command }) => command.startsWith(`${parent.command}|`));
  if (subcommands.length > 0) parent.subcommands = new NameTable(subcommands);
}

export function portCommandOf(args: CommandBytes): PortCommand {
  const command = BY_NAME.find(args.bytes, startOf(args, 0), endOf(args, 0)) ?? UNKNOWN;
  const { subcommands } = command;
  if (subcommands === undefined || args.count === 1) return command;
  return subcommands.find(args.bytes, startOf(args, 1), endOf(args, 1)) ?? UNKNOWN;
}
