/** The rows of the Redis command table. */
import type { Category } from '../../protocol/commands.js';
import type { ArgumentReader } from '../../protocol/resp/command.js';
import { readText } from '../../protocol/text.js';

/** Reported by INFO and HELLO, and to scripts. Libraries choose their commands by it. */
export const REDIS_VERSION = '7.4.0';

/** The command's name as the client sent it, then its arguments. */
export type Arguments = readonly Buffer[];

export type CommandGroup =
  | 'string'
  | 'bitmap'
  | 'hyperloglog'
  | 'generic'
  | 'hash'
  | 'list'
  | 'set'
  | 'sorted-set'
  | 'stream'
  | 'transactions'
  | 'scripting'
  | 'pubsub'
  | 'connection'
  | 'server'
  | 'sentinel'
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
 * position 1. `hasStore` adds the key after the option STORE of SORT.
 * With `afterStreams`, they are the first half of the arguments after that word.
 */
export type KeySpec =
  | {
      readonly first: number;
      readonly last: number;
      readonly step: number;
      readonly hasStore?: true;
    }
  | { readonly countAt: number; readonly hasDestination?: boolean; readonly step?: number }
  | { readonly afterStreams: true };

/** More than the number of arguments can have. */
const MAX_COUNT_DIGITS = 9;
const EXPIRY_OPTION = /^[EP]X(AT)?$/i;
/** More than any of these options has. */
const MAX_OPTION_BYTES = 5;
const SORT_OPERANDS = new Map(Object.entries({ STORE: 1, BY: 1, GET: 1, LIMIT: 2 }));

/** A row of the core's table. It travels in a CALL, and may be part of a transaction or script. */
export interface KeyspaceCommand extends CommandInfo {
  /** The command's number in the table. */
  readonly index: number;
  readonly category: 'read' | 'write';
  readonly countsAs: readonly string[];
  readonly keys: KeySpec;
  /** The case that `bench/commands/` measures. */
  readonly example: string;
  /** The command's reads of keys are hits and misses, as in Redis' `keyspace_hits`. */
  readonly looksUp: boolean;
  /** Redis refuses it when memory is full. */
  readonly grows: boolean;
  /** See `isBlind`. */
  readonly mayBeBlind: boolean;
  /** The command waits for an element if it finds none, except in a transaction or script. */
  readonly blocks: boolean;
  /** The Redis port does not accept it. */
  readonly isInternal: boolean;
  /** The first argument is the SHA-1 of a script. */
  readonly takesSha: boolean;
}

/** `count` includes the name. */
export function fitsArity({ arity }: Pick<CommandInfo, 'arity'>, count: number): boolean {
  return arity < 0 ? count >= -arity : count === arity;
}

export function hasValidArity(command: CommandInfo, args: Arguments): boolean {
  return fitsArity(command, args.length);
}

export function arityError({ name }: Pick<CommandInfo, 'name'>): string {
  return `ERR wrong number of arguments for '${name}' command`;
}

/** The value of `numkeys`, or 0 if it is not a number. */
function keyCountOf(bytes: Buffer | undefined): number {
  const text = bytes?.toString('latin1', 0, MAX_COUNT_DIGITS + 1) ?? '';
  return text.length <= MAX_COUNT_DIGITS && /^\d+$/.test(text) ? Number(text) : 0;
}

function select(args: Arguments, first: number, last: number, step: number): Buffer[] {
  const keys: Buffer[] = [];
  for (let at = first; at <= last; at += step) keys.push(args[at] as Buffer);
  return keys;
}

/** The number of arguments that an option of XREAD or XREADGROUP takes, with its word. */
const widthOf = (option: string): number => (option === 'GROUP' ? 3 : option === 'NOACK' ? 1 : 2);

const streamOptionAt = (bytes: Uint8Array, at = 0, end = bytes.length): string =>
  end - at > 'STREAMS'.length ? '' : readText(bytes, at, end).toUpperCase();

/** Of XREAD or XREADGROUP, like `findStreamKeys` of the core. An invalid one may have no keys. */
export function streamOperandsOf(args: Arguments) {
  let group: Buffer | undefined;
  let timeout: Buffer | undefined;
  let at = 1;
  for (let option = ''; at < args.length; at += widthOf(option)) {
    option = streamOptionAt(args[at] as Buffer);
    if (option === 'STREAMS') break;
    if (option === 'GROUP') group = args[at + 1];
    if (option === 'BLOCK') timeout = args[at + 1];
  }
  const rest = Math.max(0, args.length - at - 1);
  return { keysAt: at + 1, count: rest % 2 === 0 ? rest / 2 : 0, group, timeout };
}

/** Whether such a command has BLOCK. It makes no objects. `reader` is on the name. */
export function hasStreamTimeout(reader: ArgumentReader): boolean {
  while (reader.next()) {
    const option = streamOptionAt(reader.bytes, reader.at, reader.end);
    if (option === 'BLOCK' || option === 'STREAMS') return option === 'BLOCK';
    for (let left = widthOf(option); left > 1; left--) reader.next();
  }
  return false;
}

/** The position of the last key, or of its value. */
function endOfKeys(spec: KeySpec, args: Arguments): number {
  if ('afterStreams' in spec) return args.length - 1;
  if ('countAt' in spec) return spec.countAt + keyCountOf(args[spec.countAt]) * (spec.step ?? 1);
  return spec.last < 0 ? args.length + spec.last : spec.last;
}

/** Whether a command sets or deletes keys regardless of what they hold. */
export function isBlind({ mayBeBlind, arity, keys }: KeyspaceCommand, args: Arguments): boolean {
  if (!mayBeBlind) return false;
  const firstOption = Math.max(Math.abs(arity), endOfKeys(keys, args) + 1);
  return select(args, firstOption, args.length - 1, 2).every((option) =>
    EXPIRY_OPTION.test(option.toString('latin1', 0, MAX_OPTION_BYTES)),
  );
}

/** The last STORE counts. The operands of other options may look like one. */
function storeKeyOf(args: Arguments): Buffer[] {
  let keys: Buffer[] = [];
  for (let at = 2; at + 1 < args.length; at++) {
    const option = args[at]?.toString('latin1', 0, MAX_OPTION_BYTES + 1).toUpperCase() ?? '';
    if (option === 'STORE') keys = [args[at + 1] as Buffer];
    at += SORT_OPERANDS.get(option) ?? 0;
  }
  return keys;
}

/** An invalid `numkeys` names no keys; the command reports it when it runs. */
export function keysOf(spec: KeySpec, args: Arguments): Buffer[] {
  if ('afterStreams' in spec) {
    const { keysAt, count } = streamOperandsOf(args);
    return args.slice(keysAt, keysAt + count);
  }
  const last = endOfKeys(spec, args);
  if ('hasStore' in spec) return [args[1] as Buffer, ...storeKeyOf(args)];
  if (!('countAt' in spec)) return select(args, spec.first, last, spec.step);
  const { countAt, hasDestination, step = 1 } = spec;
  const keys = last < args.length ? select(args, countAt + 1, last, step) : [];
  return hasDestination ? [args[1] as Buffer, ...keys] : keys;
}

/**
 * Whether arguments besides `keysOf` may name keys: after a `numkeys` that is too low, in place of
 * a forgotten timeout or stream id, as a pattern of SORT, or as the arguments of a script.
 */
export function mayNameOtherKeys({ name, keys }: KeyspaceCommand): boolean {
  return !('last' in keys) || keys.last < -1 || name.startsWith('sort');
}
