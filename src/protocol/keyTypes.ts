/** The types of items, as the list of keys names them. Every plain value is a string. */
import { COLLECTION_TYPES } from './collections.js';
import {
  TYPE_HASH,
  TYPE_LIST,
  TYPE_MASK,
  TYPE_SET,
  TYPE_SIBLINGS,
  TYPE_SORTED_SET,
  TYPE_TAGGED,
} from './wire.js';

export const KEY_TYPES = ['string', ...COLLECTION_TYPES, 'siblings', 'tagged'] as const;
export type KeyType = (typeof KEY_TYPES)[number];

const KINDS: Readonly<Record<KeyType, number>> = {
  string: 0,
  hash: TYPE_HASH,
  list: TYPE_LIST,
  set: TYPE_SET,
  zset: TYPE_SORTED_SET,
  siblings: TYPE_SIBLINGS,
  tagged: TYPE_TAGGED,
};

/** The `TYPE_…` value. */
export const kindOfKeyType = (type: KeyType): number => KINDS[type];

/** `kind` is the encoding byte of an item. */
export function keyTypeOf(kind: number): KeyType {
  return KEY_TYPES.find((type) => KINDS[type] === (kind & TYPE_MASK)) ?? 'string';
}
