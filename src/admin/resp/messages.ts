/** The requests of the Redis port that involve other nodes, which the main thread handles. */

export interface ScanRequest {
  /** 0, or a cursor of an earlier page from any node. */
  readonly cursor: number;
  readonly limit: number;
  readonly database: number;
  readonly prefix: string;
  /** Selects the keys whose kind has one of these `TYPE_…` values; 0 is a string. */
  readonly types?: readonly number[] | undefined;
  /** Counts the keys without listing them. */
  readonly isCount?: boolean;
  /** The members whose share of the keys is scanned; by default all. */
  readonly members?: readonly string[] | undefined;
}

export interface ScanResult {
  /** Their names, in base64. */
  readonly keys: readonly string[];
  readonly count: number;
  /** Below 2^53; 0 after the last page. */
  readonly cursor: number;
  /** The given cursor was out of date, so this is the first page again. */
  readonly isRestarted: boolean;
}

export interface AckResult {
  /** Every key has at least this many further owners with all writes from before the request. */
  readonly replicas: number;
  /** The time since a node last started or stopped, which may have lost writes. */
  readonly stableMs: number;
}

/** One node's part of an `AckResult`. */
export interface CatchUpReport {
  readonly isCaughtUp: boolean;
  readonly uptimeMs: number;
}
