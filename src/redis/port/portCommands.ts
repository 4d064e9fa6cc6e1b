/** The port's commands for the record of requests, found by the bytes of their names. */

import { NO_DATABASE } from '../../pipeline/requestStats/requestTable.js';
import { NameTable } from '../engine/nameTable.js';
import { type DescribedCommand, describeCommands } from './admin/introspectionCommands.js';
import type { ParsedCommand } from './parsedCommand.js';
import { type RecordedCommand, TAG } from './recordedCommand.js';
import { SERVER_COMMANDS } from './serverCommandTable.js';

/** The native commands that make a command without key positions a read or a write. */
const ON_KEYSPACE = ['get', 'scan', 'clear'];

/** Commands that wait on purpose: for replicas, or for the check of a password. */
const UNTIMED = ['wait', 'auth', 'hello'];

function accessOf({ keys, category, countsAs = [] }: DescribedCommand): RecordedCommand['access'] {
  if (keys === undefined && !countsAs.some((name) => ON_KEYSPACE.includes(name))) return 'none';
  return category === 'read' ? 'read' : 'write';
}

function flagsOf({ name, group, keys, looksUp }: DescribedCommand): number {
  const runsOthers = name === 'exec' || (group === 'scripting' && keys !== undefined);
  const lookups = looksUp ? TAG.OWN_LOOKUPS : runsOthers ? TAG.NESTED_LOOKUPS : 0;
  return TAG.TO_COUNT | (UNTIMED.includes(name) ? 0 : TAG.TO_TIME) | lookups;
}

export class PortCommand implements RecordedCommand {
  readonly protocol = 'resp';
  readonly tag: number;
  readonly command: string;
  /** The word that selects it, which for a subcommand is the second. */
  readonly name: string;
  /** Undefined for a command that is unknown. */
  readonly firstWord: string | undefined;
  readonly access: RecordedCommand['access'];
  readonly hasDatabase: boolean;
  readonly isCheap: boolean;
  readonly isPublish: boolean;
  subcommands: NameTable<PortCommand> | undefined;

  constructor(row: DescribedCommand, index: number) {
    const { name, group } = row;
    this.command = name;
    this.name = name.slice(name.indexOf('|') + 1);
    this.firstWord = index === 0 ? undefined : name.split('|')[0];
    this.access = accessOf(row);
    this.hasDatabase = name === 'exec' || (this.access !== 'none' && name !== 'flushall');
    this.tag = index | (this.hasDatabase ? 0 : NO_DATABASE << TAG.DATABASE_SHIFT) | flagsOf(row);
    this.isPublish = row.countsAs?.includes('publish') ?? false;
    // EXEC takes the cost of its commands.
    this.isCheap = ['string', 'connection', 'transactions'].includes(group);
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

/** The name in lower case, or `unknown`. */
export function firstWordOf(name: Uint8Array): string {
  return (BY_NAME.find(name, 0, name.length) ?? UNKNOWN).command;
}

/** For a command that the core does not have. */
export function portCommandOf(parsed: ParsedCommand): PortCommand {
  const { bytes, keyAt, keyEnd } = parsed;
  const command = BY_NAME.find(bytes, keyAt, keyEnd) ?? UNKNOWN;
  if (command.subcommands === undefined || parsed.count === 1) return command;
  const reader = parsed.read();
  reader.next();
  return command.subcommands.find(bytes, reader.at, reader.end) ?? UNKNOWN;
}
