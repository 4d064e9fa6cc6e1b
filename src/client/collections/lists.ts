import { ignore } from '../../base/ignore.js';
import type { Key } from '../../protocol/apiTypes.js';
import type { CommandArgument } from '../calls/redisCall.js';
import type { AsRead, ElementOf, Elements } from './elements.js';
import {
  type CollectionOptions,
  type CollectionWriteOptions,
  type Method,
  READ,
  type Runner,
  WRITE,
  WRITE_OPTIONS,
} from './runner.js';

/** Options of `pop` and `shift`. An abort ends only the wait: it never drops an element. */
export interface PopOptions extends CollectionWriteOptions {
  /** How long to wait for an element: milliseconds, a string such as `'5s'`, or `Infinity`. */
  readonly wait?: number | string | undefined;
}

const TAKE: Method<never> = { access: 'take', options: new Set([...WRITE_OPTIONS, 'wait']) };
const EDIT: Method<void> = { ...WRITE, convert: ignore };

const pushWords = (name: string, key: Key, values: CommandArgument[]): CommandArgument[] =>
  values.length === 0 ? ['LLEN', key] : [name, key, ...values];

/** Lists. Indexes start at 0; negative ones count from the end. */
export class Lists<V = unknown, K = Key, In = V> {
  readonly #runner: Runner;

  constructor(runner: Runner) {
    this.#runner = runner;
  }

  /** Resolves to the element at `index`, or undefined. */
  get<T = ElementOf<V>>(
    key: K,
    index: number,
    options?: CollectionOptions,
  ): Promise<AsRead<T> | undefined> {
    return this.#runner.run(READ, key, options, (key) => ['LINDEX', key, index]);
  }

  /** Resolves to the elements from `first` to `last`, both included. */
  range<T = ElementOf<V>>(
    key: K,
    first = 0,
    last = -1,
    options?: CollectionOptions,
  ): Promise<AsRead<T>[]> {
    return this.#runner.run(READ, key, options, (key) => ['LRANGE', key, first, last]);
  }

  size(key: K, options?: CollectionOptions): Promise<number> {
    return this.#runner.run(READ, key, options, (key) => ['LLEN', key]);
  }

  /** Replaces an element. Rejects with `CommandError` if there is none at `index`. */
  set(key: K, index: number, value: In, options?: CollectionWriteOptions): Promise<void> {
    return this.#runner.run(EDIT, key, options, (key, elements) => [
      'LSET',
      key,
      index,
      elements.encode(value),
    ]);
  }

  /** Appends the values, and resolves to the new length. */
  push(key: K, values: Elements<In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(WRITE, key, options, (key, elements) =>
      pushWords('RPUSH', key, elements.encodeAll(values)),
    );
  }

  /** Prepends the values in their order, as an array does, and resolves to the new length. */
  unshift(key: K, values: Elements<In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(WRITE, key, options, (key, elements) =>
      pushWords('LPUSH', key, elements.encodeAll(values).reverse()),
    );
  }

  /**
   * Removes the last element and resolves to it, or to undefined if there is none within `wait`.
   * If the serializer cannot read it, the error has its bytes as `element`.
   */
  pop<T = ElementOf<V>>(key: K, options?: PopOptions): Promise<AsRead<T> | undefined> {
    return this.#runner.run(TAKE, key, options, (key) => ['RPOP', key]);
  }

  /** Like `pop`, for the first element. */
  shift<T = ElementOf<V>>(key: K, options?: PopOptions): Promise<AsRead<T> | undefined> {
    return this.#runner.run(TAKE, key, options, (key) => ['LPOP', key]);
  }

  /** Keeps only the elements from `first` to `last`, both included. */
  trim(key: K, first: number, last: number, options?: CollectionWriteOptions): Promise<void> {
    return this.#runner.run(EDIT, key, options, (key) => ['LTRIM', key, first, last]);
  }
}
