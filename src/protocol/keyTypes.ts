/** The types of items, as the list of keys names them. Every plain value is a string. */
import { COLLECTION_KINDS, COLLECTION_TYPES, collectionTypeOf } from './collections.js';
import { TYPE_MASK, TYPE_SIBLINGS, TYPE_TAGGED } from './wire.js';

export const KEY_TYPES = ['string', ...COLLECTION_TYPES, 'siblings', 'tagged'] as const;
export type KeyType = (typeof KEY_TYPES)[number];

const KINDS = [0, ...COLLECTION_KINDS, TYPE_SIBLINGS, TYPE_TAGGED];

/** The `TYPE_…` value. */
export const kindOfKeyType = (type: KeyType): number => KINDS[KEY_TYPES.indexOf(type)] as number;

/** `kind` is the encoding byte of an item. */
export function keyTypeOf(kind: number): KeyType {
  const type = kind & TYPE_MASK;
  return collectionTypeOf(type) ?? KEY_TYPES[KINDS.indexOf(type)] ?? 'string';
}
