import { flattenPages } from '../../base/flattenPages.js';
import type { Key } from '../../protocol/apiTypes.js';
import { toArray } from '../../protocol/arguments.js';
import { isBytes } from '../../protocol/bytes.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { CommandArgument } from '../calls/redisCall.js';
import { throwBinaryField } from '../calls/redisReply.js';
import {
  type AsRead,
  type ElementOf,
  type ElementValue,
  type Entries,
  listOf,
  pairsOf,
} from './elements.js';
import {
  CHANGE,
  type CollectionOptions,
  type CollectionWriteOptions,
  HAS,
  type Method,
  pagesOf,
  READ,
  type Runner,
  WRITE,
} from './runner.js';

const GET_MANY: Method<never[]> = { ...READ, ifEmpty: () => [] };

/** Bytes are an iterable of numbers, and each would become a field. */
function fieldsOf(fields: Iterable<ElementValue>): ElementValue[] {
  if (!isBytes(fields)) return toArray(fields);
  throw new InvalidArgumentError('a field must be a string or a number');
}

/** Maps from fields to values. */
export class Hashes<V = unknown, K = Key, In = V> {
  readonly #runner: Runner;

  constructor(runner: Runner) {
    this.#runner = runner;
  }

  /** Resolves to the value of `field`, or undefined. */
  get<T = ElementOf<V>>(
    key: K,
    field: ElementValue,
    options?: CollectionOptions,
  ): Promise<AsRead<T> | undefined> {
    return this.#runner.run(READ, key, options, (key) => ['HGET', key, field]);
  }

  /** Resolves to the values of `fields` in the same order, with undefined for each absent one. */
  getMany<T = ElementOf<V>>(
    key: K,
    fields: Iterable<ElementValue>,
    options?: CollectionOptions,
  ): Promise<(AsRead<T> | undefined)[]> {
    return this.#runner.run(GET_MANY, key, options, (key) => ['HMGET', key, ...fieldsOf(fields)]);
  }

  getAll<T = ElementOf<V>>(
    key: K,
    options?: CollectionOptions,
  ): Promise<Record<string, AsRead<T>>> {
    return this.#runner.run(READ, key, options, (key) => ['HGETALL', key]);
  }

  has(key: K, field: ElementValue, options?: CollectionOptions): Promise<boolean> {
    return this.#runner.run(HAS, key, options, (key) => ['HEXISTS', key, field]);
  }

  size(key: K, options?: CollectionOptions): Promise<number> {
    return this.#runner.run(READ, key, options, (key) => ['HLEN', key]);
  }

  /** Stores the fields, and resolves to the number that are new. */
  set(key: K, fields: Entries<In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(CHANGE, key, options, (key, elements) => {
      const words: CommandArgument[] = ['HSET', key];
      for (const [field, value] of pairsOf(fields)) words.push(field, elements.encode(value));
      return words;
    });
  }

  /** Adds an integer to a field, which starts at 0. The result is a bigint beyond 2^53. */
  incr(
    key: K,
    field: ElementValue,
    delta = 1,
    options?: CollectionWriteOptions,
  ): Promise<number | bigint> {
    return this.#runner.run(WRITE, key, options, (key) => ['HINCRBY', key, field, delta]);
  }

  /** Resolves to the number of fields that existed. */
  remove(
    key: K,
    fields: ElementValue | Iterable<ElementValue>,
    options?: CollectionWriteOptions,
  ): Promise<number> {
    return this.#runner.run(CHANGE, key, options, (key) => [
      'HDEL',
      key,
      ...listOf<ElementValue>(fields),
    ]);
  }

  /** Yields `[field, value]` page by page. A field that exists throughout is always yielded. */
  scan<T = ElementOf<V>>(
    key: K,
    options?: CollectionOptions,
  ): AsyncGenerator<[string, AsRead<T>], void> {
    return flattenPages(pagesOf(this.#runner, 'HSCAN', key, options, entriesOf<AsRead<T>>));
  }
}

function entriesOf<T>(page: readonly unknown[]): [string, T][] {
  const entries: [string, T][] = [];
  for (let at = 0; at < page.length; at += 2) {
    const field = page[at];
    entries.push([typeof field === 'string' ? field : throwBinaryField(), page[at + 1] as T]);
  }
  return entries;
}
