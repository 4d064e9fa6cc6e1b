/**
 * The shared path of the typed methods of collections. Each is one Redis command, so it is atomic
 * and works on the same data as a Redis client. A runner sends it, by itself or within a `multi`.
 *
 * An absent key is an empty collection, and removing the last element deletes the key. A key of
 * another type rejects with `CommandError`. Reads are retried; a write is never sent twice.
 */
import type { Expiry, Key } from '../../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../../protocol/arguments.js';
import { checkKey, setRequest } from '../../protocol/requestBuilders.js';
import type { CommandArgument, Words } from '../calls/redisCall.js';
import type { ReplyReader } from '../calls/redisReply.js';
import type { CallOptions } from '../options.js';
import type { ElementCodec } from './elements.js';

export type CollectionOptions = Pick<CallOptions, 'timeoutMs' | 'level' | 'signal'>;

/** `ttl` or `expiresAt` sets the expiry of the whole collection, atomically with the write. */
export interface CollectionWriteOptions extends CollectionOptions, Expiry {}

export const READ_OPTIONS = optionNames<CollectionOptions>({
  timeoutMs: true,
  level: true,
  signal: true,
});
export const WRITE_OPTIONS = new Set([...READ_OPTIONS, 'ttl', 'expiresAt']);

/** The part of a method that does not depend on its arguments. */
export interface Method<T> {
  /** `take` removes an element and returns it. `key` writes a key, and leaves its expiry alone. */
  readonly access: 'read' | 'write' | 'take' | 'key';
  readonly options: ReadonlySet<string>;
  /** Converts the reply, whose elements are decoded and whose nulls are undefined. */
  readonly convert?: (reply: never) => T;
  /** The result without arguments after the key, which Redis would refuse. */
  readonly ifEmpty?: () => T;
}

export const READ: Method<never> = { access: 'read', options: READ_OPTIONS };
export const WRITE: Method<never> = { access: 'write', options: WRITE_OPTIONS };
export const HAS: Method<boolean> = { ...READ, convert: (reply: number) => reply === 1 };
/** For a command that counts what it has changed. */
export const CHANGE: Method<number> = { ...WRITE, ifEmpty: () => 0 };

/**
 * Returns the words of a command on `key`, which has the prefix of its namespace. It is a function
 * so that the runner sees its errors: methods never throw, and a `multi` with one sends nothing.
 */
export type Build = (key: Key, elements: ElementCodec) => CommandArgument[];

export interface Runner {
  /** `key` is as the application names it. */
  run<T>(method: Method<T>, key: unknown, options: object | undefined, build: Build): Promise<T>;
}

/** The settings that a client or a namespace adds to its commands. */
export interface CommandScope {
  readonly elements: ElementCodec;
  /** The key with the prefix of its namespace. */
  keyOf(key: Key): Key;
  /** The default of writes, in milliseconds. */
  readonly ttl: number | undefined;
}

/** The command that gives `key` an expiry. Throws `InvalidArgumentError`. */
export function expiryWords(key: Key, { ttl, expiresAt }: Expiry): CommandArgument[] {
  const { ttlMs, expiryMs } = setRequest(key, '', { ttl, expiresAt });
  if (ttlMs !== undefined) return ['PEXPIRE', key, ttlMs];
  return expiryMs === undefined ? ['PERSIST', key] : ['PEXPIREAT', key, expiryMs];
}

/** The expiry that a call gives its key, if any. */
function expiryOf(scope: CommandScope, { access }: Method<unknown>, options: Expiry | undefined) {
  if (access === 'read' || access === 'key') return undefined;
  if (options?.ttl !== undefined || options?.expiresAt !== undefined) return options;
  return scope.ttl === undefined ? undefined : scope;
}

/** One call of a method, validated. */
export class Step<T> {
  readonly key: Key;
  /** The command, and that for its expiry. There is none if the result is `method.ifEmpty`. */
  readonly commands: readonly Words[];
  readonly #method: Method<T>;
  readonly #elements: ElementCodec;

  /** Throws `InvalidArgumentError`. */
  constructor(
    scope: CommandScope,
    method: Method<T>,
    key: unknown,
    options: Expiry | undefined,
    build: Build,
  ) {
    checkOptions(options, method.options);
    this.key = checkKey(scope.keyOf(key as Key));
    this.#method = method;
    this.#elements = scope.elements;
    const words = build(this.key, scope.elements);
    const expiry = expiryOf(scope, method, options);
    if (words.length === 2 && method.ifEmpty !== undefined) this.commands = [];
    else this.commands = expiry === undefined ? [words] : [words, expiryWords(this.key, expiry)];
  }

  /** Consumes the replies to `commands`, also if it throws. */
  read(replies: ReplyReader): T {
    const { access, convert } = this.#method;
    const { read, taken } = this.#elements;
    let reply: unknown;
    try {
      reply = replies.next(access === 'take' ? taken : read);
    } finally {
      if (this.commands.length > 1) replies.next(read);
    }
    return convert === undefined ? (reply as T) : convert(reply as never);
  }
}

const PAGE_ELEMENTS = 256;

/** Yields the pages of `HSCAN` or `SSCAN`. */
export async function* pagesOf<T>(
  runner: Runner,
  name: string,
  key: unknown,
  options: object | undefined,
  convert: (page: unknown[]) => T[],
): AsyncGenerator<T[], void, undefined> {
  let cursor = '0';
  do {
    const build: Build = (key) => [name, key, cursor, 'COUNT', PAGE_ELEMENTS];
    const [next, page] = await runner.run<[string, unknown[]]>(READ, key, options, build);
    yield convert(page);
    cursor = next;
  } while (cursor !== '0');
}
