/** Finds keys that collide in the arena's hash table. */
import type { World } from './world.js';

/** Bit offset of the version-floor stripe within the hash. */
const FLOOR_SHIFT = 20n;

export interface Placement {
  readonly bucket: number;
  readonly tag: number;
  readonly stripe: number;
}

/** The bucket, tag and version-floor stripe of a key. */
export function placementOf(world: World, key: string): Placement {
  const { first, bytes, words, longs } = world;
  const at = first.exports.inboxAt() >>> 0;
  const text = Buffer.from(key);
  bytes.set(text, at);
  const hash = BigInt.asUintN(
    64,
    first.exports.sipHash13(
      at,
      text.length,
      longs[world.constant('H_KEY0') >> 3] ?? 0n,
      longs[world.constant('H_KEY1') >> 3] ?? 0n,
    ),
  );
  const buckets = BigInt(words[world.constant('H_TABLE_BUCKETS') >> 2] ?? 0);
  return {
    bucket: Number(((hash >> 32n) * buckets) >> 32n),
    tag: Number(hash & 0xffffn),
    stripe: Number((hash >> FLOOR_SHIFT) & BigInt(world.constant('FLOORS') - 1)),
  };
}

/** The first `count` keys whose placement satisfies `matches`. */
export function findKeys(
  world: World,
  count: number,
  matches: (placement: Placement) => boolean,
): string[] {
  const keys: string[] = [];
  for (let n = 0; keys.length < count; n++) {
    const key = `key ${n}`;
    if (matches(placementOf(world, key))) keys.push(key);
  }
  return keys;
}
