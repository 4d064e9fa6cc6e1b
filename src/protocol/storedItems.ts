/** The requests that read and write an item as it is stored, whatever its type. */
import { databaseOf, nameOf } from '../base/databases.js';
import { type CollectionType, collectionTypeOf, RESTORE_COLLECTION } from './collections.js';
import type { Request } from './request.js';
import { encodeCall } from './resp/call.js';
import { decodeCommand } from './resp/command.js';
import type { ResponseReader } from './responseReader.js';
import { STATUS } from './status.js';
import { readText, textBytes } from './text.js';
import { FLAG_INSPECT, FLAG_NO_VALUE, OP_CALL, OP_GET, OP_READ_CALL, TYPE_MASK } from './wire.js';

/** A key may change its type between two reads. */
const MAX_TYPED_READS = 8;
const WRONG_TYPE = '-WRONGTYPE';

/**
 * The element with a member, or up to `limit` elements from the rank `start` on.
 * Of a stream these are its entries, and with `all` also its header and its groups. With `last`,
 * they are the last entries up to `end`, which is written as in XRANGE.
 */
export type Query =
  | readonly [member: string]
  | readonly [start: number, limit: number, all?: 'all']
  | readonly [end: string, limit: number, last: 'last'];

export interface ElementsResult {
  readonly type: CollectionType;
  /** The encoding byte, which tells the form of `packed`. */
  readonly encoding: number;
  readonly version: bigint;
  readonly ttlMs: number | undefined;
  /** The elements of the whole collection; a field and its value are one. */
  readonly count: number;
  /** The length of the whole value. */
  readonly bytes: number;
  /** A view of the selected elements, as a packed value. */
  readonly packed: Uint8Array;
}

/** Builds the call of a command that only reads `key`, which is the stored key. */
export function readCallRequest(
  command: string,
  key: Uint8Array,
  operands: readonly (string | number | Uint8Array)[],
): Request {
  const name = nameOf(key);
  const words = [command, name, ...operands].map((word) =>
    typeof word === 'object' ? word : textBytes(String(word)),
  );
  const value = encodeCall({ version: 2, commands: [words], watched: [] });
  return { id: 0, opcode: OP_READ_CALL, database: databaseOf(key), key: name, value };
}

/** Builds the read of a part of a collection. `key` is the stored key; only INSPECT counts. */
export function elementsRequest(key: Uint8Array, flags: number, query: Query): Request {
  const command = flags & FLAG_INSPECT ? 'orlop.inspect' : 'orlop.elements';
  return readCallRequest(command, key, query.map(String));
}

/** Reads the response to `elementsRequest`. Undefined if the key is absent, or after an error. */
export function readElements(response: ResponseReader): ElementsResult | undefined {
  const { opcode, status, bytes, bodyAt, bodyEnd } = response;
  if (opcode !== OP_READ_CALL || status !== STATUS.OK) return undefined;
  const fields = decodeCommand(bytes, bodyAt, bodyEnd) ?? [];
  const packed = fields.pop();
  const [kind, version = 0, ttlMs, count, length] = fields.map((field) => readText(field));
  const type = collectionTypeOf(Number(kind));
  if (type === undefined || packed === undefined) return undefined;
  const sizes = { count: Number(count), bytes: Number(length) };
  return {
    type,
    encoding: Number(kind),
    version: BigInt.asUintN(64, BigInt(version)),
    ttlMs: Number(ttlMs) || undefined,
    ...sizes,
    packed,
  };
}

function isWrongType({ opcode, status, bytes, bodyAt, bodyEnd }: ResponseReader): boolean {
  if (opcode !== OP_READ_CALL) return status === STATUS.WRONG_TYPE;
  return readText(bytes, bodyAt, Math.min(bodyEnd, bodyAt + WRONG_TYPE.length)) === WRONG_TYPE;
}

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
    const database = databaseOf(this.#key);
    const key = nameOf(this.#key);
    const get = { id: 0, opcode: OP_GET, database, key, flags, encoding };
    if (this.#query === undefined || collectionTypeOf(encoding) === undefined) return get;
    return elementsRequest(this.#key, flags, this.#query);
  }

  /** Takes the response to `request`. Returns true if it is the result: the item, or a failure. */
  accept(response: ResponseReader): boolean {
    if (this.#type === undefined) {
      this.#type = response.encoding & TYPE_MASK;
      return response.status !== STATUS.OK;
    }
    this.#type = undefined;
    return !isWrongType(response) || ++this.#typedReads === MAX_TYPED_READS;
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
  const text = (word: string | number): Uint8Array => textBytes(String(word));
  const name = nameOf(key);
  const command = [text(RESTORE_COLLECTION), name, text(encoding), text(expiryMs), value];
  const watched = ifAbsent ? [{ key: name, version: 0n }] : [];
  const call = encodeCall({ version: 2, commands: [command], watched });
  return { id: 0, opcode: OP_CALL, database: databaseOf(key), key: name, value: call };
}
