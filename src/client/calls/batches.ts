/** The batches behind `getMany`, `setMany` and `delMany`. */
import { messageOf } from '../../base/errors.js';
import { withTags } from '../../loading/entry.js';
import type { DelOptions, Key, SetOptions } from '../../protocol/apiTypes.js';
import { toArray } from '../../protocol/arguments.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { checkKey, delRequest, getRequest, setRequest } from '../../protocol/requestBuilders.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readApplied } from '../../protocol/results.js';
import type { TagSnapshot } from '../../protocol/taggedEntry.js';
import { checkValue, encodeValue, encodingOf, PackedValue } from '../../protocol/value.js';
import { ENCODING_MSGPACK, OP_DELETE, OP_GET, OP_SET } from '../../protocol/wire.js';
import type { Reads } from '../caching/reads.js';
import { mayBeTagged } from '../caching/tags.js';
import type { View } from '../view.js';
import type { Batch } from './batchCall.js';

/** Tagged entries that are read at once. With 255 tags each, they fit the default call queue. */
const TAGGED_SLICE = 1000;
/** Checking a value costs as much as encoding it. Beyond this, each is encoded when it is sent. */
const MAX_PACKED_BYTES = 1024 * 1024;

type Name = Parameters<View['key']>[0];
type Entry = readonly [Name, unknown];
type RequestOf = (key: Key, index: number) => Request;

/** Validates all items before anything is sent, and returns their keys. Errors name the index. */
function validateAll<T>(items: Iterable<T>, check: (item: T) => Key): Key[] {
  return toArray(items).map((item, index) => {
    try {
      return check(item);
    } catch (cause) {
      throw new InvalidArgumentError(`at index ${index}: ${messageOf(cause)}`, { cause });
    }
  });
}

const keysOf = (names: Iterable<Name>, view: View): Key[] =>
  validateAll(names, (name) => checkKey(view.key(name)));

/** Reads many keys; the result is in key order. */
export class GetBatch implements Batch<unknown[] | Promise<unknown[]>> {
  readonly keys: readonly Key[];
  readonly opcode = OP_GET;
  readonly readOnly = true;
  readonly #options: object | undefined;
  readonly #values: unknown[];
  readonly #reads: Reads;
  /** The indexes of the keys that may be tagged entries, which are read again. */
  readonly #refused: number[] = [];

  constructor(names: Iterable<Name>, options: object | undefined, view: View) {
    this.#reads = view.reads;
    this.keys = keysOf(names, view);
    this.#options = options;
    this.#values = new Array<unknown>(this.keys.length).fill(undefined);
  }

  request(index: number): Request {
    return getRequest(this.keys[index] as Key, false, this.#options);
  }

  accept(index: number, response: ResponseReader): void {
    if (mayBeTagged(response)) this.#refused.push(index);
    else this.#values[index] = this.#reads.readPlain(response);
  }

  result(): unknown[] | Promise<unknown[]> {
    return this.#refused.length === 0 ? this.#values : this.#readTagged();
  }

  async #readTagged(): Promise<unknown[]> {
    const read = async (index: number): Promise<void> => {
      const key = this.keys[index] as Key;
      this.#values[index] = await this.#reads.getTagged(key, this.#options);
    };
    for (let at = 0; at < this.#refused.length; at += TAGGED_SLICE)
      await Promise.all(this.#refused.slice(at, at + TAGGED_SLICE).map(read));
    return this.#values;
  }
}

/** Writes many keys; the result is the number of writes applied. */
export class WriteBatch implements Batch<number> {
  readonly keys: readonly Key[];
  readonly opcode: number;
  readonly readOnly = false;
  readonly #requestOf: RequestOf;
  #built: Request[] | undefined;
  #applied = 0;

  constructor(opcode: number, keys: readonly Key[], requestOf: RequestOf) {
    this.opcode = opcode;
    this.keys = keys;
    this.#requestOf = requestOf;
  }

  /** The same writes, of tagged entries. */
  withTags(tags: TagSnapshot): WriteBatch {
    return new WriteBatch(this.opcode, this.keys, (key, index) =>
      withTags(this.#requestOf(key, index), tags),
    );
  }

  request(index: number): Request {
    return this.#built?.[index] ?? this.#requestOf(this.keys[index] as Key, index);
  }

  buildAll(): readonly Request[] {
    this.#built = this.keys.map(this.#requestOf);
    return this.#built;
  }

  accept(_place: number, response: ResponseReader): void {
    if (readApplied(response)) this.#applied++;
  }

  result(): number {
    return this.#applied;
  }
}

/** Stores many values under the same options. */
export function setBatch(
  entries: Iterable<Entry>,
  options: SetOptions | undefined,
  view: View,
): WriteBatch {
  const values: unknown[] = [];
  let packedBytes = 0;
  const keys = validateAll(entries, ([name, value]) => {
    const key = checkKey(view.key(name));
    const encoded = view.codec.encode(value);
    if (encodingOf(encoded) !== ENCODING_MSGPACK || packedBytes > MAX_PACKED_BYTES) {
      checkValue(encoded);
      values.push(encoded);
    } else {
      const packed = new PackedValue(encodeValue(encoded) as Uint8Array);
      packedBytes += packed.bytes.length;
      values.push(packed);
    }
    return key;
  });
  return new WriteBatch(OP_SET, keys, (key, index) => setRequest(key, values[index], options));
}

/** Deletes many keys. */
export function delBatch(
  names: Iterable<Name>,
  options: DelOptions | undefined,
  view: View,
): Batch<number> {
  return new WriteBatch(OP_DELETE, keysOf(names, view), (key) => delRequest(key, options));
}
