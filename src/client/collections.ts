/**
 * Typed methods for hashes, sets, sorted sets and lists. Each is one Redis command, so it is atomic
 * and works on the same data as a Redis client. Elements are text: the serializer does not apply.
 *
 * An absent key is an empty collection, and removing the last element deletes the key. A key of
 * another type rejects with `CommandError`. Reads are retried; a write is never sent twice.
 */
import type { Key } from '../protocol/apiTypes.js';
import { checkOptions, optionNames, toArray } from '../protocol/arguments.js';
import { isBytes } from '../protocol/bytes.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { checkKey } from '../protocol/requestBuilders.js';
import type { CallOptions } from './options.js';
import type { CommandArgument } from './redisCall.js';

/** A field, member or value. A number is stored in decimal, and is read as a string. */
export type ElementValue = string | number;
/** One element, or several. */
type Elements = ElementValue | Iterable<ElementValue>;
export type CollectionOptions = Pick<CallOptions, 'timeoutMs' | 'level'>;

export interface RangeOptions extends CollectionOptions {
  /** Counts from the highest score. */
  readonly reverse?: boolean | undefined;
}

export interface ScoreRangeOptions extends RangeOptions {
  /** The most members to return. Default: all. */
  readonly limit?: number | undefined;
}

export interface ScoredMember {
  readonly member: string;
  readonly score: number;
}

/** A plain object, or pairs such as those of a `Map`. */
export type Entries<V> = Readonly<Record<string, V>> | Iterable<readonly [ElementValue, V]>;

/** Runs a Redis command, whose name is the first word. */
export type RunCommand = <T>(
  access: 'read' | 'write',
  words: readonly [string, ...CommandArgument[]],
  options: CollectionOptions | undefined,
) => Promise<T>;

const OPTIONS = optionNames<CollectionOptions>({ timeoutMs: true, level: true });
const RANGE_OPTIONS = optionNames<RangeOptions>({ timeoutMs: true, level: true, reverse: true });
const SCORE_RANGE_OPTIONS = new Set([...RANGE_OPTIONS, 'limit']);
const PAGE_ELEMENTS = 256;

/** Bytes are an iterable of numbers, and each would become an element. */
function elementsOf(elements: Iterable<ElementValue>): ElementValue[] {
  if (!isBytes(elements)) return toArray(elements);
  throw new InvalidArgumentError('an element must be a string or a number; for bytes, use call');
}

function listOf(elements: Elements): ElementValue[] {
  return typeof elements === 'object' ? elementsOf(elements) : [elements];
}

function pairsOf<V>(entries: Entries<V>): (readonly [ElementValue, V])[] {
  if (typeof entries !== 'object' || entries === null)
    throw new InvalidArgumentError('expected an object or an iterable of pairs');
  const pairs = Symbol.iterator in entries ? toArray(entries) : Object.entries(entries);
  if (pairs.every((pair) => Array.isArray(pair) && pair.length === 2)) return pairs;
  throw new InvalidArgumentError('each entry must be a pair');
}

const toScored = ([member, score]: [string, number]): ScoredMember => ({ member, score });

abstract class Collections {
  readonly #run: RunCommand;

  constructor(run: RunCommand) {
    this.#run = run;
  }

  protected async read<T>(words: Parameters<RunCommand>[1], options?: CollectionOptions) {
    checkOptions(options, OPTIONS);
    return ((await this.#run('read', words, options)) ?? undefined) as T;
  }

  protected async write<T>(words: Parameters<RunCommand>[1], options?: CollectionOptions) {
    checkOptions(options, OPTIONS);
    return ((await this.#run('write', words, options)) ?? undefined) as T;
  }

  /** For a command that counts what it changed. Redis refuses one without elements. */
  protected async change(
    name: string,
    key: Key,
    words: ElementValue[],
    options?: CollectionOptions,
  ) {
    if (words.length > 0) return this.write<number>([name, key, ...words], options);
    checkOptions(options, OPTIONS);
    checkKey(key);
    return 0;
  }

  protected async *pages(name: string, key: Key, options?: CollectionOptions) {
    let cursor = '0';
    do {
      const words = [name, key, cursor, 'COUNT', PAGE_ELEMENTS] as const;
      const [next, page] = await this.read<[string, string[]]>(words, options);
      yield page;
      cursor = next;
    } while (cursor !== '0');
  }
}

/** Maps from fields to values. */
export class Hashes extends Collections {
  /** Resolves to the value of `field`, or undefined. */
  get(key: Key, field: ElementValue, options?: CollectionOptions): Promise<string | undefined> {
    return this.read(['HGET', key, field], options);
  }

  /** Resolves to the values of `fields` in the same order, with undefined for each absent one. */
  async getMany(
    key: Key,
    fields: Iterable<ElementValue>,
    options?: CollectionOptions,
  ): Promise<(string | undefined)[]> {
    const list = elementsOf(fields);
    if (list.length === 0) return [];
    const values = await this.read<(string | null)[]>(['HMGET', key, ...list], options);
    return values.map((value) => value ?? undefined);
  }

  getAll(key: Key, options?: CollectionOptions): Promise<Record<string, string>> {
    return this.read(['HGETALL', key], options);
  }

  async has(key: Key, field: ElementValue, options?: CollectionOptions): Promise<boolean> {
    return (await this.read(['HEXISTS', key, field], options)) === 1;
  }

  size(key: Key, options?: CollectionOptions): Promise<number> {
    return this.read(['HLEN', key], options);
  }

  /** Stores the fields, and resolves to the number that are new. */
  async set(key: Key, fields: Entries<ElementValue>, options?: CollectionOptions): Promise<number> {
    return this.change('HSET', key, pairsOf(fields).flat(), options);
  }

  /** Adds an integer to a field, which starts at 0. The result is a bigint beyond 2^53. */
  incr(
    key: Key,
    field: ElementValue,
    delta = 1,
    options?: CollectionOptions,
  ): Promise<number | bigint> {
    return this.write(['HINCRBY', key, field, delta], options);
  }

  /** Resolves to the number of fields that existed. */
  async remove(key: Key, fields: Elements, options?: CollectionOptions): Promise<number> {
    return this.change('HDEL', key, listOf(fields), options);
  }

  /** Yields `[field, value]` page by page. A field that exists throughout is always yielded. */
  async *scan(key: Key, options?: CollectionOptions): AsyncGenerator<[string, string], void> {
    for await (const page of this.pages('HSCAN', key, options))
      for (let at = 0; at < page.length; at += 2) yield page.slice(at, at + 2) as [string, string];
  }
}

/** Unordered sets. */
export class Sets extends Collections {
  async has(key: Key, member: ElementValue, options?: CollectionOptions): Promise<boolean> {
    return (await this.read(['SISMEMBER', key, member], options)) === 1;
  }

  getAll(key: Key, options?: CollectionOptions): Promise<string[]> {
    return this.read(['SMEMBERS', key], options);
  }

  size(key: Key, options?: CollectionOptions): Promise<number> {
    return this.read(['SCARD', key], options);
  }

  /** Resolves to the number of members that are new. */
  async add(key: Key, members: Elements, options?: CollectionOptions): Promise<number> {
    return this.change('SADD', key, listOf(members), options);
  }

  /** Resolves to the number of members that existed. */
  async remove(key: Key, members: Elements, options?: CollectionOptions): Promise<number> {
    return this.change('SREM', key, listOf(members), options);
  }

  /** Yields the members page by page. A member that exists throughout is always yielded. */
  async *scan(key: Key, options?: CollectionOptions): AsyncGenerator<string, void> {
    for await (const page of this.pages('SSCAN', key, options)) yield* page;
  }
}

/** Sets ordered by score, then by member. Ranks start at 0; negative ones count from the end. */
export class SortedSets extends Collections {
  /** Resolves to the score of `member`, or undefined. */
  score(key: Key, member: ElementValue, options?: CollectionOptions): Promise<number | undefined> {
    return this.read(['ZSCORE', key, member], options);
  }

  /** Resolves to the rank of `member`, or undefined. */
  async rank(key: Key, member: ElementValue, options?: RangeOptions): Promise<number | undefined> {
    checkOptions(options, RANGE_OPTIONS);
    const { reverse, ...call } = options ?? {};
    return this.read([reverse ? 'ZREVRANK' : 'ZRANK', key, member], call);
  }

  size(key: Key, options?: CollectionOptions): Promise<number> {
    return this.read(['ZCARD', key], options);
  }

  /** Resolves to the members with the ranks `first` to `last`, both included. */
  async range(key: Key, first = 0, last = -1, options?: RangeOptions): Promise<ScoredMember[]> {
    checkOptions(options, RANGE_OPTIONS);
    const { reverse, ...call } = options ?? {};
    const words = [reverse ? 'ZREVRANGE' : 'ZRANGE', key, first, last, 'WITHSCORES'] as const;
    return (await this.read<[string, number][]>(words, call)).map(toScored);
  }

  /** Resolves to the members with scores from `min` to `max`, both included or infinite. */
  async rangeByScore(
    key: Key,
    min: number,
    max: number,
    options?: ScoreRangeOptions,
  ): Promise<ScoredMember[]> {
    checkOptions(options, SCORE_RANGE_OPTIONS);
    const { reverse, limit = -1, ...call } = options ?? {};
    const bounds = reverse ? [max, min, 'REV'] : [min, max];
    const words = ['ZRANGE', key, ...bounds, 'BYSCORE', 'LIMIT', 0, limit, 'WITHSCORES'] as const;
    return (await this.read<[string, number][]>(words, call)).map(toScored);
  }

  /** Stores members with their scores, and resolves to the number that are new. */
  async set(key: Key, scores: Entries<number>, options?: CollectionOptions): Promise<number> {
    const words = pairsOf(scores).flatMap(([member, score]) => [score, member]);
    return this.change('ZADD', key, words, options);
  }

  /** Adds to a score, which starts at 0, and resolves to the new one. */
  incr(key: Key, member: ElementValue, delta = 1, options?: CollectionOptions): Promise<number> {
    return this.write(['ZINCRBY', key, delta, member], options);
  }

  /** Resolves to the number of members that existed. */
  async remove(key: Key, members: Elements, options?: CollectionOptions): Promise<number> {
    return this.change('ZREM', key, listOf(members), options);
  }

  /** Removes the members that `rangeByScore` would return, and resolves to their number. */
  removeByScore(key: Key, min: number, max: number, options?: CollectionOptions): Promise<number> {
    return this.write(['ZREMRANGEBYSCORE', key, min, max], options);
  }
}

/** Lists. Indexes start at 0; negative ones count from the end. */
export class Lists extends Collections {
  /** Resolves to the element at `index`, or undefined. */
  get(key: Key, index: number, options?: CollectionOptions): Promise<string | undefined> {
    return this.read(['LINDEX', key, index], options);
  }

  /** Resolves to the elements from `first` to `last`, both included. */
  range(key: Key, first = 0, last = -1, options?: CollectionOptions): Promise<string[]> {
    return this.read(['LRANGE', key, first, last], options);
  }

  size(key: Key, options?: CollectionOptions): Promise<number> {
    return this.read(['LLEN', key], options);
  }

  /** Replaces an element. Rejects with `CommandError` if there is none at `index`. */
  async set(
    key: Key,
    index: number,
    value: ElementValue,
    options?: CollectionOptions,
  ): Promise<void> {
    await this.write(['LSET', key, index, value], options);
  }

  /** Appends the values, and resolves to the new length. */
  async push(key: Key, values: Elements, options?: CollectionOptions): Promise<number> {
    return this.#add('RPUSH', key, listOf(values), options);
  }

  /** Prepends the values in their order, as an array does, and resolves to the new length. */
  async unshift(key: Key, values: Elements, options?: CollectionOptions): Promise<number> {
    return this.#add('LPUSH', key, listOf(values).reverse(), options);
  }

  #add(
    name: string,
    key: Key,
    values: ElementValue[],
    options?: CollectionOptions,
  ): Promise<number> {
    return values.length === 0 ? this.size(key, options) : this.change(name, key, values, options);
  }

  /** Removes the last element and resolves to it, or to undefined. */
  pop(key: Key, options?: CollectionOptions): Promise<string | undefined> {
    return this.write(['RPOP', key], options);
  }

  /** Removes the first element and resolves to it, or to undefined. */
  shift(key: Key, options?: CollectionOptions): Promise<string | undefined> {
    return this.write(['LPOP', key], options);
  }

  /** Keeps only the elements from `first` to `last`, both included. */
  async trim(key: Key, first: number, last: number, options?: CollectionOptions): Promise<void> {
    await this.write(['LTRIM', key, first, last], options);
  }
}
