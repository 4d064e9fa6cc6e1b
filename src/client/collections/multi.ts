/** `multi`: collects the commands of a function, so that one CALL runs them all. */
import { ignore } from '../../base/ignore.js';
import { withResolvers } from '../../base/promises.js';
import { slotOfName } from '../../base/slot.js';
import type { Key, Ttl } from '../../protocol/apiTypes.js';
import { CrossSlotError, InvalidArgumentError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { textBytes } from '../../protocol/text.js';
import type { Words } from '../calls/redisCall.js';
import type { ReplyReader } from '../calls/redisReply.js';
import { Hashes } from './hashes.js';
import { Lists } from './lists.js';
import {
  type Build,
  type CommandScope,
  expiryWords,
  HAS,
  type Method,
  READ_OPTIONS,
  type Runner,
  Step,
} from './runner.js';
import { Sets } from './sets.js';
import { SortedSets } from './sortedSets.js';

/** The results of the commands that the function of a `multi` has returned. */
export type MultiResults<T extends readonly unknown[]> = {
  -readonly [N in keyof T]: Awaited<T[N]>;
};

const KEY_WRITE: Method<never> = { access: 'key', options: new Set() };
const DEL: Method<boolean> = { ...HAS, ...KEY_WRITE };
const TOUCH: Method<void> = { ...KEY_WRITE, convert: ignore };

/** The commands of a `multi`. Their promises settle when all have run. */
export class Multi<V = unknown, K = Key, In = V> {
  readonly hashes: Omit<Hashes<V, K, In>, 'scan'>;
  readonly sets: Omit<Sets<V, K, In>, 'scan'>;
  readonly sortedSets: SortedSets<V, K, In>;
  readonly lists: Lists<V, K, In>;
  readonly #runner: Runner;
  readonly #ttlMs: number | undefined;

  /** `ttlMs` is the default of the namespace. */
  constructor(runner: Runner, ttlMs: number | undefined) {
    this.#runner = runner;
    this.#ttlMs = ttlMs;
    this.hashes = new Hashes(runner);
    this.sets = new Sets(runner);
    this.sortedSets = new SortedSets(runner);
    this.lists = new Lists(runner);
  }

  /** Deletes a key of any type, and resolves to whether it existed. */
  readonly del = (key: K): Promise<boolean> =>
    this.#runner.run(DEL, key, undefined, (key) => ['DEL', key]);

  /** Sets the expiry of a key, if it exists, to a TTL, a `Date`, or `'never'`. */
  readonly touch = (key: K, ttl: Ttl | Date): Promise<void> =>
    this.#runner.run(TOUCH, key, undefined, (key) =>
      expiryWords(key, typeof ttl === 'object' ? { expiresAt: ttl } : { ttl }),
    );

  /**
   * Adds to a counter, which starts at 0 and with the TTL of its namespace. The result is a bigint
   * beyond 2^53.
   */
  readonly incr = (key: K, delta: number | bigint = 1): Promise<number | bigint> => {
    const ttlMs = this.#ttlMs;
    if (ttlMs !== undefined)
      void this.#runner.run(KEY_WRITE, key, undefined, (key) => ['SET', key, 0, 'NX', 'PX', ttlMs]);
    return this.#runner.run(KEY_WRITE, key, undefined, (key) => ['INCRBY', key, delta]);
  };
}

const slotOfKey = (key: Key): number => slotOfName(typeof key === 'string' ? textBytes(key) : key);

interface Queued {
  readonly step: Step<unknown>;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

/** Keeps the commands of one `multi` until they are sent. */
export class MultiQueue implements Runner {
  readonly commands: Words[] = [];
  readonly keys: Key[] = [];
  writes = false;
  readonly #scope: CommandScope;
  readonly #queued: Queued[] = [];
  readonly #errors: unknown[] = [];
  readonly #promises = new Set<unknown>();
  #isClosed = false;

  constructor(scope: CommandScope) {
    this.#scope = scope;
  }

  run<T>(method: Method<T>, key: unknown, options: object | undefined, build: Build): Promise<T> {
    if (this.#isClosed)
      return Promise.reject(
        new InvalidArgumentError('the multi has been sent; do not await in it'),
      );
    const { promise, resolve, reject } = withResolvers<T>();
    // The `multi` itself rejects, so the application need not handle each command.
    promise.catch(ignore);
    this.#promises.add(promise);
    try {
      const step = new Step(this.#scope, method, key, options, build);
      this.#check(step.key, options ?? {});
      if (step.commands.length === 0) {
        resolve(method.ifEmpty?.() as T);
        return promise;
      }
      this.#queued.push({ step, resolve, reject });
      this.commands.push(...step.commands);
      this.keys.push(step.key);
      this.writes ||= method.access !== 'read';
    } catch (error) {
      this.#errors.push(error);
      reject(error);
    }
    return promise;
  }

  /** A lone node could run keys of several slots, but the program would then fail on a cluster. */
  #check(key: Key, options: object): void {
    const name = Object.keys(options).find((name) => name === 'wait' || READ_OPTIONS.has(name));
    if (name !== undefined)
      throw new InvalidArgumentError(`a command within a multi cannot have the option "${name}"`);
    const [first = key] = this.keys;
    if (first === key || slotOfKey(first) === slotOfKey(key)) return;
    const message = 'the keys of a multi need the same hash tag, as in cart:{7} and orders:{7}';
    throw new CrossSlotError(STATUS.CROSS_SLOT, message);
  }

  /** Calls `build`, and returns its list. Throws if that or any command is invalid. */
  collect<V, K, In>(build: (multi: Multi<V, K, In>) => unknown): readonly unknown[] {
    if (typeof build !== 'function') throw new InvalidArgumentError(USAGE);
    try {
      const results = build(new Multi(this, this.#scope.ttl));
      // An async function would otherwise leave an unhandled rejection.
      if (!Array.isArray(results)) Promise.resolve(results).catch(ignore);
      if (this.#errors.length > 0) throw this.#errors[0];
      if (!Array.isArray(results)) throw new InvalidArgumentError(USAGE);
      if (results.some((result) => result instanceof Promise && !this.#promises.has(result)))
        throw new InvalidArgumentError(FOREIGN_COMMAND);
      return results;
    } finally {
      this.#isClosed = true;
    }
  }

  /** Settles every command, and throws the first error. */
  settle(replies: ReplyReader): void {
    for (const { step, resolve, reject } of this.#queued) {
      try {
        resolve(step.read(replies));
      } catch (error) {
        this.#errors.push(error);
        reject(error);
      }
    }
    if (this.#errors.length > 0) throw this.#errors[0];
  }

  /** Rejects the commands that have no result. */
  fail(error: unknown): void {
    for (const { reject } of this.#queued) reject(error);
  }
}

const USAGE = 'multi takes a function that returns an array of its commands, without awaiting them';
const FOREIGN_COMMAND =
  "the function of a multi must return its argument's commands as they are, as in " +
  'multi(({ del }) => [del(key)]); a call on the client itself is not part of the multi';
