/** The store's scan cursor as an integer below 2^53, for Redis clients: arena, bucket, position. */

/** A chain has a few buckets of 15 entries, and an arena of 4 GiB has fewer buckets than this. */
export const POSITIONS = 2 ** 8;
const BUCKETS = 2 ** 25;
export const ARENA_CURSORS = POSITIONS * BUCKETS;
/** The layout of the store's own cursor. */
const BUCKET_SHIFT = 16n;
const ARENA_SHIFT = 56n;

export function toStoreCursor(cursor: number): bigint {
  const arena = BigInt(Math.floor(cursor / ARENA_CURSORS));
  const bucket = BigInt(Math.floor(cursor / POSITIONS) % BUCKETS);
  return (arena << ARENA_SHIFT) | (bucket << BUCKET_SHIFT) | BigInt(cursor % POSITIONS);
}

export function fromStoreCursor(cursor: bigint): number {
  const bucket = Number((cursor >> BUCKET_SHIFT) & BigInt(BUCKETS - 1));
  const position = Math.min(Number(cursor & 0xffffn), POSITIONS - 1);
  return Number(cursor >> ARENA_SHIFT) * ARENA_CURSORS + bucket * POSITIONS + position;
}
