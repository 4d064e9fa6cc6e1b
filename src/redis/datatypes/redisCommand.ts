/** The rows of the Redis command table. */
import type { Category } from '../../protocol/commands.js';
import type { Reply } from '../../protocol/resp/reply.js';
import type { Keyspace } from './keyspace.js';

/** The command's name as the client sent it, then its arguments. */
export type Arguments = readonly Buffer[];

export type CommandGroup =
  | 'string'
  | 'bitmap'
  | 'generic'
  | 'hash'
  | 'list'
  | 'set'
  | 'sorted-set'
  | 'transactions'
  | 'scripting'
  | 'pubsub'
  | 'connection'
  | 'server'
  | 'cluster';

/** The description of a command, for validation, authorization, `COMMAND` and the docs. */
export interface CommandInfo {
  /** Lower case. A subcommand is `parent|name`, as in Redis. */
  readonly name: string;
  /** As in Redis: the number of arguments including the name, or the minimum if negative. */
  readonly arity: number;
  readonly group: CommandGroup;
  /** The permission that a role needs; undefined if any authenticated client may send it. */
  readonly category: Category | undefined;
  /**
   * The native commands whose denial by the firewall denies it too. For a command on keys, the
   * default is `get` if it only reads, and otherwise `set`.
   */
  readonly countsAs?: readonly string[];
  /** One sentence for the docs. */
  readonly summary: string;
}

/**
 * The positions of a command's keys. A negative `last` counts from the end. Alternatively,
 * `countAt` is the position of `numkeys`, which the keys follow; `hasDestination` adds the key at
 * position 1.
 */
export type KeySpec =
  | { readonly first: number; readonly last: number; readonly step: number }
  | { readonly countAt: number; readonly hasDestination?: boolean; readonly step?: number };

export const ONE_KEY: KeySpec = { first: 1, last: 1, step: 1 };
export const TWO_KEYS: KeySpec = { first: 1, last: 2, step: 1 };
export const ALL_KEYS: KeySpec = { first: 1, last: -1, step: 1 };

/** A command on keys. It travels in a CALL request, and may be part of a transaction or script. */
export interface KeyspaceCommand extends CommandInfo {
  readonly category: 'read' | 'write';
  readonly keys: KeySpec;
  /** Called before `run`, which waits for the promise. Returns undefined once all is loaded. */
  load?(): Promise<void> | undefined;
  /**
   * The arity has been checked. Throws `ReplyError`, and only before its first write.
   * Every loop over stored data must charge the running budget (`base/workBudget.ts`).
   */
  run(keyspace: Keyspace, args: Arguments): Reply;
}

/** Builds the rows of one group. A command has one key unless `keys` is given. */
export function commandsOfGroup(group: CommandGroup) {
  const row =
    (category: KeyspaceCommand['category']) =>
    (
      name: string,
      arity: number,
      run: KeyspaceCommand['run'],
      summary: string,
      keys = ONE_KEY,
    ): KeyspaceCommand => ({ name, arity, group, category, keys, summary, run });
  return { read: row('read'), write: row('write') };
}

/** Sets the `countsAs` of a row. */
export function countedAs(countsAs: readonly string[], row: KeyspaceCommand): KeyspaceCommand {
  return { ...row, countsAs };
}

export function hasValidArity({ arity }: CommandInfo, args: Arguments): boolean {
  return arity < 0 ? args.length >= -arity : args.length === arity;
}

export function arityError({ name }: Pick<CommandInfo, 'name'>): string {
  return `ERR wrong number of arguments for '${name}' command`;
}

/** An invalid `numkeys` names no keys; the command reports it when it runs. */
export function keysOf(spec: KeySpec, args: Arguments): Buffer[] {
  if ('countAt' in spec) {
    const { countAt, hasDestination, step = 1 } = spec;
    const count = Number(args[countAt]?.toString('latin1'));
    const isValid = Number.isInteger(count) && count > 0 && countAt + count * step < args.length;
    const last = countAt + count * step;
    const keys = isValid ? keysOf({ first: countAt + 1, last, step }, args) : [];
    return hasDestination ? [args[1] as Buffer, ...keys] : keys;
  }
  const last = spec.last < 0 ? args.length + spec.last : spec.last;
  const keys: Buffer[] = [];
  for (let at = spec.first; at <= last; at += spec.step) keys.push(args[at] as Buffer);
  return keys;
}
