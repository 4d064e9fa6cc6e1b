/** Keyed hashing of cache keys, with the arena's random SipHash key. */
import { key0, key1 } from "../base/layout";
import { sipHash13 } from "../base/siphash";
import { itemKeyAt, itemKeyLength } from "./item";

@inline
export function hashKey(keyAt: u32, keyLength: u32): u64 {
  return sipHash13(keyAt, keyLength, key0, key1);
}

export function hashOfItem(item: u32): u64 {
  return hashKey(itemKeyAt(item), itemKeyLength(item));
}
