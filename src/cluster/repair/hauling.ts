/**
 * What is asked of the links to other nodes when owners change: to *haul*, which gets what another
 * node has, and to *shed*, which lets go of what those who lead a key do not have.
 */

/** What one page of a haul brought. */
export interface HaulPage {
  /** Where the next page begins. */
  readonly cursor: bigint;
  /** Items and tombstones that were new here, and their bytes. */
  readonly repaired: number;
  readonly bytes: number;
}

/** How a haul ended. */
export interface HaulEnd {
  /** Whether it has seen all keys of the other node. */
  readonly complete: boolean;
  /** Where to go on if it has not. */
  readonly cursor: bigint;
}

/** What is to be got from another node, and how fast. */
export interface HaulOrder {
  readonly source: string;
  /** 0n for the beginning, or where one that was interrupted stopped. */
  readonly cursor: bigint;
  /** Whether a key is to be looked at. */
  readonly isWanted: (key: Uint8Array) => boolean;
  /** Called with each page; returns how long to pause before the next, in milliseconds. */
  readonly onPage: (page: HaulPage) => number;
  readonly goesOn: () => boolean;
  readonly done: (end: HaulEnd) => void;
}

/** How shedding ended. */
export interface ShedEnd {
  /** Whether all keys were gone through. */
  readonly complete: boolean;
  /** How many were outdone. */
  readonly shed: number;
}

/** What of this node's own is to be outdone. */
export interface ShedOrder {
  /** Who has the say about a key, its leader first; nobody for those that are left alone. */
  readonly successorsOf: (key: Uint8Array) => readonly string[];
  readonly goesOn: () => boolean;
  readonly done: (end: ShedEnd) => void;
}
