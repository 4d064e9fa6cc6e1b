/**
 * The interface through which commands use a hash, list, set or sorted set. `PackedElements`
 * implements it on the bytes of a value, and `Overlay` on a tree in the store.
 */

/** An element of a list has only `member`. In a hash, that is the field. */
export interface Element {
  readonly member: Buffer;
  /** Only in a hash. */
  readonly value?: Buffer;
  /** Only in a sorted set. */
  readonly score?: number;
}

/** An element that was looked up. It is valid only for the `Elements` that returned it. */
export interface Found {
  readonly rank: number;
  readonly value: Buffer | undefined;
  /** 0 unless it is in a sorted set. */
  readonly score: number;
  /** Its byte offsets in the packed value from which it was read. */
  readonly offset: number;
  readonly end: number;
}

export interface Put extends Element {
  /** The element with the same member, which it replaces. */
  readonly old: Found | undefined;
}

/**
 * A place in a sorted set: before or after all elements with a score, or before a member. As in
 * Redis, the latter is well defined only if all scores are equal.
 */
export type Bound =
  | { readonly score: number; readonly isAfter: boolean }
  | { readonly member: Buffer };

export interface ElementPage {
  /** 0 after the last page. */
  readonly cursor: number;
  readonly packed: Buffer;
}

/**
 * It is immutable: a change returns another collection, which `Keyspace.set` accepts as an item.
 * Ranges of ranks are `from` up to but excluding `to`. The ranks in a hash or set are arbitrary.
 * Any method may throw like those of `Keyspace`.
 */
export interface Elements {
  readonly kind: number;
  readonly expiryMs: number | undefined;
  /** A field and its value count as one. */
  readonly count: number;
  /** The length of `value`. */
  readonly length: number;
  /** Whether reading an element takes logarithmic time, rather than linear. */
  readonly isTree: boolean;
  /** All elements, packed. It takes linear time for a tree. */
  readonly value: Buffer;
  /** Undefined for a member that is absent. Not for lists. */
  find(members: readonly Buffer[]): (Found | undefined)[];
  /** The first rank, from `from` on, that is not before `bound`. */
  rankOf(bound: Bound, from: number): number;
  /** The elements at these ranks, packed. */
  range(from: number, to: number): Buffer;
  /** About `limit` elements. Not for lists. */
  scan(cursor: number, limit: number): ElementPage;
  /** The members must be distinct, and in a set also new. Not for lists. */
  put(puts: readonly Put[]): Elements;
  /** Ignores members that are absent. Not for lists. */
  remove(members: readonly Buffer[]): Elements;
  /** Removes the elements at these ranks. A list can take others in their place. */
  splice(from: number, to: number, inserted?: readonly Buffer[]): Elements;
  withExpiry(expiryMs: number | undefined): Elements;
}
