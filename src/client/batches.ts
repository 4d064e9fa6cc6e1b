import { messageOf } from '../base/errors.js';
import type { ResponseReader } from '../protocol/answerReader.js';
import { listOf } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { checkKey, delRequest, getRequest, setRequest } from '../protocol/requests.js';
import { readDone, readGet } from '../protocol/results.js';
import { encodingOf } from '../protocol/value.js';
import type { DelOptions, Key, SetOptions } from '../protocol/verbs.js';
import type { Batch } from './batchCall.js';

type Entry = readonly [Key, unknown];

/** All items as an array; one that is bad is found before anything is sent, and named. */
function checked<T>(items: Iterable<T>, check: (item: T) => unknown): T[] {
  const list = listOf(items);
  list.forEach((item, place) => {
    try {
      check(item);
    } catch (cause) {
      throw new InvalidArgumentError(`at index ${place}: ${messageOf(cause)}`, { cause });
    }
  });
  return list;
}

/** The values of many keys, in the order of the keys. */
export class GetBatch implements Batch<unknown[]> {
  readonly count: number;
  readonly reads = true;
  readonly #keys: readonly Key[];
  readonly #options: object | undefined;
  readonly #values: unknown[];

  constructor(keys: Iterable<Key>, options: object | undefined) {
    this.#keys = checked(keys, checkKey);
    this.#options = options;
    this.count = this.#keys.length;
    this.#values = new Array<unknown>(this.count).fill(undefined);
  }

  keyAt(place: number): Key {
    return this.#keys[place] as Key;
  }

  request(place: number): Request {
    return getRequest(this.#keys[place] as Key, false, this.#options);
  }

  accept(place: number, response: ResponseReader): void {
    this.#values[place] = readGet(response);
  }

  result(): unknown[] {
    return this.#values;
  }
}

/** Changes of many keys, of which those are counted that happened. */
class ChangeBatch<T> implements Batch<number> {
  readonly count: number;
  readonly reads = false;
  readonly #items: readonly T[];
  readonly #keyOf: (item: T) => Key;
  readonly #requestOf: (item: T) => Request;
  #happened = 0;

  constructor(items: readonly T[], keyOf: (item: T) => Key, requestOf: (item: T) => Request) {
    this.count = items.length;
    this.#items = items;
    this.#keyOf = keyOf;
    this.#requestOf = requestOf;
  }

  keyAt(place: number): Key {
    return this.#keyOf(this.#items[place] as T);
  }

  request(place: number): Request {
    return this.#requestOf(this.#items[place] as T);
  }

  accept(_place: number, response: ResponseReader): void {
    if (readDone(response)) this.#happened++;
  }

  result(): number {
    return this.#happened;
  }
}

/** Stores many values under the same options. */
export function setBatch(entries: Iterable<Entry>, options?: SetOptions): Batch<number> {
  const list = checked(entries, ([key, value]) => checkKey(key) && encodingOf(value));
  const requestOf = ([key, value]: Entry): Request => setRequest(key, value, options, false);
  return new ChangeBatch(list, ([key]) => key, requestOf);
}

/** Removes many keys. */
export function delBatch(keys: Iterable<Key>, options?: DelOptions): Batch<number> {
  const requestOf = (key: Key): Request => delRequest(key, options, false);
  return new ChangeBatch(checked(keys, checkKey), (key) => key, requestOf);
}
