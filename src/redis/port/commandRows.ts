/** Builds the rows of the server commands. */
import { type Reply, status } from '../../protocol/resp/reply.js';
import type { CommandGroup, CommandInfo } from '../engine/redisCommand.js';
import type { ConnectionCommand } from './connectionState.js';

type Traits = Partial<Omit<ConnectionCommand, 'name' | 'arity' | 'summary' | 'run'>>;
type MakeRow = (
  name: string,
  arity: number,
  summary: string,
  run: ConnectionCommand['run'],
  own?: Traits,
) => ConnectionCommand;

/** Returns a function that makes a row of `group`. A row's `own` traits override the `shared`. */
export function rowsOf(group: CommandGroup, shared?: Traits): MakeRow {
  const traits = { group, category: undefined, ...shared };
  return (name, arity, summary, run, own) => ({ name, arity, summary, run, ...traits, ...own });
}

/** The reply to HELP, with a line for each subcommand among `commands`. */
export function helpFor(commands: readonly CommandInfo[]): Reply {
  return commands
    .filter(({ name }) => name.includes('|'))
    .map(({ name, summary }) => status(`${name.replace('|', ' ').toUpperCase()}: ${summary}`));
}
