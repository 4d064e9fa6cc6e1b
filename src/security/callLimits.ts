/**
 * The limits on the commands in a CALL of a restricted client. The receiving node cannot
 * tell which commands a script will run, and the executing node does not know the client, so the
 * limits travel in the request. A client that sends limits of its own can only restrict itself.
 */
import { isKeyPrefix, type KeyPrefix, KeyScope, viewOf } from './roles.js';

export interface CallLimitsData {
  readonly user: string;
  readonly read: readonly KeyPrefix[];
  readonly write: readonly KeyPrefix[];
  /** Names of native commands. */
  readonly denied: readonly string[];
  readonly maxKeyBytes: number;
  readonly maxValueBytes: number;
}

/** A Redis command, as far as authorization needs to know it. */
export interface LimitedCommand {
  readonly name: string;
  readonly category: 'read' | 'write';
  readonly group: string;
}

export interface Refusal {
  readonly rule: 'role' | 'denied_command' | 'size';
  /** The error reply, in the words of Redis. */
  readonly text: string;
}

const namesIn = (text: string): string[] => text.split(' ');

/** The native commands whose denial also denies Redis commands. */
export const NATIVE_COMMANDS: readonly string[] = namesIn('get set delete touch incr');

/** Any other command counts as `get` if it only reads, and otherwise as `set`. */
const NATIVE_EQUIVALENTS = new Map([
  ...namesIn('del unlink delex delifeq getdel').map((name) => [name, ['delete']] as const),
  ...namesIn('incr decr incrby decrby incrbyfloat').map((name) => [name, ['incr']] as const),
  ...namesIn('expire pexpire expireat pexpireat persist').map((name) => [name, ['touch']] as const),
  ...namesIn('rename renamenx').map((name) => [name, ['set', 'delete']] as const),
  ['getex', ['get', 'touch']] as const,
] as (readonly [string, readonly string[]])[]);

/** Writes whose reply has no stored data, only whether or how many keys or elements there are. */
const BLIND_WRITES = new Set([
  ...namesIn('set setex psetex setnx mset msetnx append setrange del unlink'),
  ...namesIn('expire pexpire expireat pexpireat persist hset hmset hsetnx hdel'),
  ...namesIn('lpush rpush lpushx rpushx lset ltrim sadd srem zadd zrem'),
]);
/** The options with which they return or compare stored data, from the fourth argument on. */
const SET_READS = /^(get|ifeq|ifne|ifdeq|ifdne)$/i;
const ZADD_READS = /^(incr|gt|lt)$/i;
const ZADD_OPTIONS = 6;

function isBlindWrite(name: string, args: readonly Buffer[]): boolean {
  const has = (options: readonly Buffer[], pattern: RegExp): boolean =>
    options.some((option) => pattern.test(option.toString('latin1', 0, 8)));
  if (name === 'set') return !has(args.slice(3), SET_READS);
  if (name === 'zadd') return !has(args.slice(2, 2 + ZADD_OPTIONS), ZADD_READS);
  return BLIND_WRITES.has(name);
}

/** The position among its keys of the only key that a command writes; -1 if it may write all. */
function destinationOf(name: string): number {
  return name === 'copy' ? 1 : name.endsWith('store') ? 0 : -1;
}

const includes = (scope: KeyScope, key: Uint8Array, database: number): boolean =>
  scope.hasDatabase(database) || scope.includesName(database, viewOf(key), 0, key.length);

const NO_KEY_ACCESS: Refusal = { rule: 'role', text: 'NOPERM No permissions to access a key' };
const KEY_TOO_LONG: Refusal = { rule: 'size', text: 'ERR the key exceeds the size limit' };

export class CallLimits {
  readonly maxValueBytes: number;
  readonly #data: CallLimitsData;
  readonly #readable: KeyScope;
  readonly #writable: KeyScope;

  constructor(data: CallLimitsData) {
    this.#data = data;
    this.maxValueBytes = data.maxValueBytes;
    this.#readable = new KeyScope(data.read);
    this.#writable = new KeyScope(data.write);
  }

  /** Returns undefined unless `json` is a `CallLimitsData`. */
  static parse(json: string): CallLimits | undefined {
    const isNames = (names: unknown): boolean =>
      Array.isArray(names) && names.every((name) => typeof name === 'string');
    try {
      const data = JSON.parse(json) as CallLimitsData;
      const isValid =
        [[data.user], data.denied].every(isNames) &&
        [data.read, data.write].every((list) => Array.isArray(list) && list.every(isKeyPrefix)) &&
        [data.maxKeyBytes, data.maxValueBytes].every(Number.isInteger);
      return isValid ? new CallLimits(data) : undefined;
    } catch {
      return undefined;
    }
  }

  toJSON(): CallLimitsData {
    return this.#data;
  }

  /** A script is only checked for its category: each command that it runs is checked itself. */
  check(
    { name, category, group }: LimitedCommand,
    args: readonly Buffer[],
    keys: readonly Buffer[],
    database: number,
  ): Refusal | undefined {
    const isRead = category === 'read';
    if ((isRead ? this.#readable : this.#writable).isEmpty) return this.#refuse('role', name);
    if (group === 'scripting') return undefined;
    const natives = NATIVE_EQUIVALENTS.get(name) ?? [isRead ? 'get' : 'set'];
    if (natives.some((native) => this.#data.denied.includes(native)))
      return this.#refuse('denied_command', name);
    const destination = destinationOf(name);
    const isBlind = !isRead && isBlindWrite(name, args);
    for (const [n, key] of keys.entries()) {
      const writes = !isRead && (destination < 0 || n === destination);
      const reads = !isBlind && n !== destination;
      if (writes && !includes(this.#writable, key, database)) return NO_KEY_ACCESS;
      if (reads && !includes(this.#readable, key, database)) return NO_KEY_ACCESS;
      if (key.length > this.#data.maxKeyBytes) return KEY_TOO_LONG;
    }
    return undefined;
  }

  /** A watch reveals as much as a read. */
  mayWatch(key: Uint8Array, database: number): boolean {
    return includes(this.#readable, key, database) && !this.#data.denied.includes('get');
  }

  #refuse(rule: Refusal['rule'], name: string): Refusal {
    const text = `NOPERM User ${this.#data.user} has no permissions to run the '${name}' command`;
    return { rule, text };
  }
}
