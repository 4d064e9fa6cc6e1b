/** The types of collections, under the names that Redis' TYPE gives them. */
import {
  TYPE_EXPIRING_HASH,
  TYPE_HASH,
  TYPE_LIST,
  TYPE_SET,
  TYPE_SORTED_SET,
  TYPE_STREAM,
} from './wire.js';

export const COLLECTION_TYPES = ['hash', 'list', 'set', 'zset', 'stream'] as const;
export type CollectionType = (typeof COLLECTION_TYPES)[number];

/** The `TYPE_…` value of each of `COLLECTION_TYPES`. */
export const COLLECTION_KINDS = [TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET, TYPE_STREAM];

/** Undefined if the encoding byte is not that of a collection. */
export function collectionTypeOf(kind: number): CollectionType | undefined {
  return kind === TYPE_EXPIRING_HASH ? 'hash' : COLLECTION_TYPES[COLLECTION_KINDS.indexOf(kind)];
}

/** The layout of a packed value. A hash has another once a field has had a deadline. */
export type PackedForm = CollectionType | 'expiring hash';

/** Undefined if the encoding byte is not that of a collection. */
export function packedFormOf(kind: number): PackedForm | undefined {
  return kind === TYPE_EXPIRING_HASH ? 'expiring hash' : collectionTypeOf(kind);
}

/** Whether a value follows each member of its packed form. */
export const hasValues = (type: PackedForm | undefined): boolean =>
  type === 'hash' || type === 'expiring hash' || type === 'stream';

/** Text, or `base64` if the bytes are not UTF-8. */
export type JsonBytes = string | { readonly base64: string };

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
  /** A field, a member, an index of a list, or the id of a stream's entry. */
  readonly remove?: JsonBytes | number | undefined;
  /** The element that is replaced or removed, as it must still be; null if `put` must be new. */
  readonly expect?:
    | {
        readonly value: JsonBytes;
        readonly score?: string | undefined;
        /** In a list: the element is the only one with this value, wherever it has moved. */
        readonly unique?: boolean | undefined;
      }
    | null
    | undefined;
  readonly ttl_ms?: number | undefined;
}

/** The command of a CALL that stores a collection: see `assembly/redis/commands/internal.ts`. */
export const RESTORE_COLLECTION = 'orlop.restore';
