import type { Key } from '../../protocol/apiTypes.js';
import type { CommandArgument } from '../calls/redisCall.js';
import { type AsRead, type ElementOf, type Elements, type Entries, pairsOf } from './elements.js';
import {
  CHANGE,
  type CollectionOptions,
  type CollectionWriteOptions,
  type Method,
  READ,
  READ_OPTIONS,
  type Runner,
  WRITE,
} from './runner.js';

export interface RangeOptions extends CollectionOptions {
  /** Counts from the highest score. */
  readonly reverse?: boolean | undefined;
}

export interface ScoreRangeOptions extends RangeOptions {
  /** The most members to return. Default: all. */
  readonly limit?: number | undefined;
}

export interface ScoredMember<T = string> {
  readonly member: T;
  readonly score: number;
}

const RANK: Method<never> = { ...READ, options: new Set([...READ_OPTIONS, 'reverse']) };
const RANGE: Method<ScoredMember<never>[]> = {
  ...RANK,
  convert: (pairs: [never, number][]) => pairs.map(([member, score]) => ({ member, score })),
};
const SCORE_RANGE = { ...RANGE, options: new Set([...RANK.options, 'limit']) };

/** Sets ordered by score, then by member. Ranks start at 0; negative ones count from the end. */
export class SortedSets<V = unknown, K = Key, In = V> {
  readonly #runner: Runner;

  constructor(runner: Runner) {
    this.#runner = runner;
  }

  /** Resolves to the score of `member`, or undefined. */
  score(key: K, member: In, options?: CollectionOptions): Promise<number | undefined> {
    return this.#runner.run(READ, key, options, (key, elements) => [
      'ZSCORE',
      key,
      elements.encode(member),
    ]);
  }

  /** Resolves to the rank of `member`, or undefined. */
  rank(key: K, member: In, options?: RangeOptions): Promise<number | undefined> {
    const name = options?.reverse ? 'ZREVRANK' : 'ZRANK';
    return this.#runner.run(RANK, key, options, (key, elements) => [
      name,
      key,
      elements.encode(member),
    ]);
  }

  size(key: K, options?: CollectionOptions): Promise<number> {
    return this.#runner.run(READ, key, options, (key) => ['ZCARD', key]);
  }

  /** Resolves to the members with the ranks `first` to `last`, both included. */
  range<T = ElementOf<V>>(
    key: K,
    first = 0,
    last = -1,
    options?: RangeOptions,
  ): Promise<ScoredMember<AsRead<T>>[]> {
    const name = options?.reverse ? 'ZREVRANGE' : 'ZRANGE';
    return this.#runner.run(RANGE, key, options, (key) => [name, key, first, last, 'WITHSCORES']);
  }

  /** Resolves to the members with scores from `min` to `max`, both included or infinite. */
  rangeByScore<T = ElementOf<V>>(
    key: K,
    min: number,
    max: number,
    options?: ScoreRangeOptions,
  ): Promise<ScoredMember<AsRead<T>>[]> {
    const bounds = options?.reverse ? [max, min, 'REV'] : [min, max];
    const rest = [...bounds, 'BYSCORE', 'LIMIT', 0, options?.limit ?? -1, 'WITHSCORES'];
    return this.#runner.run(SCORE_RANGE, key, options, (key) => ['ZRANGE', key, ...rest]);
  }

  /** Stores members with their scores, and resolves to the number that are new. */
  set(key: K, scores: Entries<number, In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(CHANGE, key, options, (key, elements) => {
      const words: CommandArgument[] = ['ZADD', key];
      for (const [member, score] of pairsOf(scores)) words.push(score, elements.encode(member));
      return words;
    });
  }

  /** Adds to a score, which starts at 0, and resolves to the new one. */
  incr(key: K, member: In, delta = 1, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(WRITE, key, options, (key, elements) => [
      'ZINCRBY',
      key,
      delta,
      elements.encode(member),
    ]);
  }

  /** Resolves to the number of members that existed. */
  remove(key: K, members: Elements<In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(CHANGE, key, options, (key, elements) => [
      'ZREM',
      key,
      ...elements.encodeAll(members),
    ]);
  }

  /** Removes the members that `rangeByScore` would return, and resolves to their number. */
  removeByScore(
    key: K,
    min: number,
    max: number,
    options?: CollectionWriteOptions,
  ): Promise<number> {
    return this.#runner.run(WRITE, key, options, (key) => ['ZREMRANGEBYSCORE', key, min, max]);
  }
}
