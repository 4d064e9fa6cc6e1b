import { flattenPages } from '../../base/flattenPages.js';
import type { Key } from '../../protocol/apiTypes.js';
import type { AsRead, ElementOf, Elements } from './elements.js';
import {
  CHANGE,
  type CollectionOptions,
  type CollectionWriteOptions,
  HAS,
  pagesOf,
  READ,
  type Runner,
} from './runner.js';

/** Unordered sets. Two members are the same if their serialized bytes are. */
export class Sets<V = unknown, K = Key, In = V> {
  readonly #runner: Runner;

  constructor(runner: Runner) {
    this.#runner = runner;
  }

  has(key: K, member: In, options?: CollectionOptions): Promise<boolean> {
    return this.#runner.run(HAS, key, options, (key, elements) => [
      'SISMEMBER',
      key,
      elements.encode(member),
    ]);
  }

  getAll<T = ElementOf<V>>(key: K, options?: CollectionOptions): Promise<AsRead<T>[]> {
    return this.#runner.run(READ, key, options, (key) => ['SMEMBERS', key]);
  }

  size(key: K, options?: CollectionOptions): Promise<number> {
    return this.#runner.run(READ, key, options, (key) => ['SCARD', key]);
  }

  /** Resolves to the number of members that are new. */
  add(key: K, members: Elements<In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(CHANGE, key, options, (key, elements) => [
      'SADD',
      key,
      ...elements.encodeAll(members),
    ]);
  }

  /** Resolves to the number of members that existed. */
  remove(key: K, members: Elements<In>, options?: CollectionWriteOptions): Promise<number> {
    return this.#runner.run(CHANGE, key, options, (key, elements) => [
      'SREM',
      key,
      ...elements.encodeAll(members),
    ]);
  }

  /** Yields the members page by page. A member that exists throughout is always yielded. */
  scan<T = ElementOf<V>>(key: K, options?: CollectionOptions): AsyncGenerator<AsRead<T>, void> {
    return flattenPages(
      pagesOf(this.#runner, 'SSCAN', key, options, (page) => page as AsRead<T>[]),
    );
  }
}
