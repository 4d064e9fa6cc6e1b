/** The store's scan cursor as an integer below 2^53, for Redis clients: arena and position. */

/** A position in an arena is the upper half of a key's hash. */
export const ARENA_CURSORS = 2 ** 32;
/** The layout of the store's own cursor. */
const ARENA_SHIFT = 56n;

export function toStoreCursor(cursor: number): bigint {
  const arena = BigInt(Math.floor(cursor / ARENA_CURSORS));
  return (arena << ARENA_SHIFT) | BigInt(cursor % ARENA_CURSORS);
}

export function fromStoreCursor(cursor: bigint): number {
  return Number(cursor >> ARENA_SHIFT) * ARENA_CURSORS + Number(BigInt.asUintN(32, cursor));
}

/** The share of the keys that lie before a store's cursor, if it has at least `arenas` arenas. */
export function shareBefore(cursor: bigint, arenas: number): number {
  const position = fromStoreCursor(cursor) / ARENA_CURSORS;
  return position / Math.max(arenas, Math.floor(position) + 1);
}
