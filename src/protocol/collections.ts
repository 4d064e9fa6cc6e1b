/** The types of collections, under the names that Redis' TYPE gives them. */
import { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET } from './wire.js';

export const COLLECTION_TYPES = ['hash', 'list', 'set', 'zset'] as const;
export type CollectionType = (typeof COLLECTION_TYPES)[number];

const KINDS = [TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET];

/** Undefined if the encoding byte is not that of a collection. */
export function collectionTypeOf(kind: number): CollectionType | undefined {
  return COLLECTION_TYPES[KINDS.indexOf(kind)];
}

/** Text, or `base64` if the bytes are not UTF-8. */
export type JsonBytes = string | { readonly base64: string };

/** `value` is the value of a field, an element of a list, or a member. */
export interface JsonElement {
  /** Only in a hash. */
  readonly field?: JsonBytes;
  readonly value: JsonBytes;
  /** Only in a sorted set. It is text, because JSON has no `inf` and `-inf`. */
  readonly score?: string;
}

/** `GET /v1/collections/{key}`. */
export interface CollectionPage {
  readonly type: CollectionType;
  /** The number of elements in the whole collection. */
  readonly length: number;
  readonly elements: readonly JsonElement[];
}

/** The body of `POST /v1/collections/{key}`. */
export interface CollectionEdit {
  readonly type: CollectionType;
  /** In a list, `index` names the element to replace, or the end to add to. */
  readonly put?:
    | {
        readonly field?: JsonBytes | undefined;
        readonly value: JsonBytes;
        readonly score?: string | undefined;
        readonly index?: number | 'head' | 'tail' | undefined;
      }
    | undefined;
  /** A field, a member, or an index of a list. */
  readonly remove?: JsonBytes | number | undefined;
  readonly ttl_ms?: number | undefined;
}

/** The command of a CALL that stores a collection: see `assembly/redis/commands/internal.ts`. */
export const RESTORE_COLLECTION = 'orlop.restore';
