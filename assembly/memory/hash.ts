/** Keyed hashing of cache keys, with the arena's random SipHash key. */
import { key0, key1 } from "../base/layout";
import { sipHash13 } from "../base/siphash";
import { itemKeyAt, itemKeyLength } from "./item";
import { isDraft } from "./treeNode";

@inline
export function hashKey(keyAt: u32, keyLength: u32): u64 {
  return sipHash13(keyAt, keyLength, key0, key1);
}

/** The hash under which the table has the draft of a key. No lookup of the key matches its tag. */
@inline
export function draftHash(keyHash: u64): u64 {
  return ~keyHash;
}

/** The hash of the item's entry. */
export function hashOfItem(item: u32): u64 {
  const hash = hashKey(itemKeyAt(item), itemKeyLength(item));
  return isDraft(item) ? draftHash(hash) : hash;
}
