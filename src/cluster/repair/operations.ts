/**
 * The operations that rebalancing and failover request from repair: streaming a peer's keys, and
 * rolling back a demoted primary's divergent writes.
 */

/** The result of streaming a page, or a part of it. */
export interface StreamPage {
  /** The cursor of the first page that is not complete yet. */
  readonly cursor: bigint;
  /** Items and tombstones that were applied locally, and their size. */
  readonly repaired: number;
  readonly bytes: number;
}

export interface StreamResult {
  /** Whether all of the source's keys were scanned. */
  readonly complete: boolean;
  /** The cursor to resume from if not. */
  readonly cursor: bigint;
}

export interface StreamRequest {
  readonly source: string;
  /** 0n to start, or the cursor at which an interrupted stream stopped. */
  readonly cursor: bigint;
  /** Selects the keys to fetch. */
  readonly isWanted: (key: Uint8Array) => boolean;
  /** The source may drop its copies afterwards, so a key that a quota refuses ends the stream. */
  readonly isMigration?: boolean;
  /** The wanted keys that no stream has brought yet, so that local copies are old ones. */
  readonly isLeftover?: ((key: Uint8Array) => boolean) | undefined;
  /** Called after each page or part of it. Returns the pause before the next, in milliseconds. */
  readonly onPage: (page: StreamPage) => number;
  readonly shouldContinue: () => boolean;
  readonly done: (end: StreamResult) => void;
}

export interface RollbackResult {
  /** Whether all local keys were checked. */
  readonly complete: boolean;
  /** Number of keys rolled back. */
  readonly rolledBack: number;
}

export interface RollbackRequest {
  /** A key's in-sync owners, primary first. An empty list leaves the key untouched. */
  readonly successorsOf: (key: Uint8Array) => readonly string[];
  readonly shouldContinue: () => boolean;
  readonly done: (end: RollbackResult) => void;
}
