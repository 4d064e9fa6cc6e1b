/** The requests that read and write an item as it is stored, whatever its type. */
import { databaseOf, nameOf } from '../base/databases.js';
import { collectionTypeOf, RESTORE_COLLECTION } from './collections.js';
import { encodeQuery, type Query } from './elements.js';
import type { Request } from './request.js';
import { encodeCall } from './resp/call.js';
import type { ResponseReader } from './responseReader.js';
import { STATUS } from './status.js';
import { FLAG_INSPECT, FLAG_NO_VALUE, OP_CALL, OP_ELEMENTS, OP_GET, TYPE_MASK } from './wire.js';

/** A key may change its type between two reads. */
const MAX_TYPED_READS = 8;
const ENCODER = new TextEncoder();

/**
 * Reads an item of unknown type. A GET must name the type, which a GET without the value tells.
 * Most items are plain values, so without a query the first request assumes one.
 */
export class AnyTypeRead {
  readonly #key: Uint8Array;
  readonly #flags: number;
  readonly #query: Query | undefined;
  /** Undefined while it has to be found. */
  #type: number | undefined;
  #typedReads = 0;

  /** `key` is the stored key. Of a collection, only the result of `query` is read, if given. */
  constructor(key: Uint8Array, flags: number, query?: Query) {
    this.#query = query;
    this.#type = query === undefined ? 0 : undefined;
    this.#key = key;
    this.#flags = flags;
  }

  /** The request to send next. */
  get request(): Request {
    const encoding = this.#type ?? 0;
    const flags =
      this.#type === undefined ? FLAG_NO_VALUE | (this.#flags & FLAG_INSPECT) : this.#flags;
    const [database, key] = [databaseOf(this.#key), nameOf(this.#key)];
    const get = { id: 0, opcode: OP_GET, database, key, flags, encoding };
    if (this.#query === undefined || collectionTypeOf(encoding) === undefined) return get;
    return { ...get, opcode: OP_ELEMENTS, value: encodeQuery(this.#query) };
  }

  /** Takes the response to `request`. Returns true if it is the result: the item, or a failure. */
  accept({ status, encoding }: ResponseReader): boolean {
    if (this.#type === undefined) {
      this.#type = encoding & TYPE_MASK;
      return status !== STATUS.OK;
    }
    this.#type = undefined;
    return status !== STATUS.WRONG_TYPE || ++this.#typedReads === MAX_TYPED_READS;
  }
}

export interface StoredCollection {
  /** The stored key. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly encoding: number;
  /** Unix time in ms; 0 for none. */
  readonly expiryMs: number;
}

/** Builds the CALL that stores a collection. `ifAbsent` makes an existing key VERSION_MISMATCH. */
export function restoreCollectionRequest(
  { key, value, encoding, expiryMs }: StoredCollection,
  ifAbsent: boolean,
): Request {
  const text = (word: string | number): Uint8Array => ENCODER.encode(String(word));
  const name = nameOf(key);
  const command = [text(RESTORE_COLLECTION), name, text(encoding), text(expiryMs), value];
  const watched = ifAbsent ? [{ key: name, version: 0n }] : [];
  const call = encodeCall({ version: 2, commands: [command], watched });
  return { id: 0, opcode: OP_CALL, database: databaseOf(key), key: name, value: call };
}
