/** The requests of the Redis port that involve other nodes, which the main thread handles. */

/** A member whose keys are complete. */
export interface ScanSource {
  readonly id: string;
  readonly run: string;
  readonly arenas: number;
}

/** The members that a scan visits under one topology version. */
export interface ScanPlan {
  readonly version: number;
  readonly sources: readonly ScanSource[];
  readonly skipped: readonly string[];
  /** A checksum of `sources`. */
  readonly digest: number;
  /** Why the scan would miss keys, if it would. */
  readonly gap: string | undefined;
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

/** A SCRIPT LOAD, without the source. */
export interface ListedScript {
  readonly user: string;
  readonly sha: string;
  readonly time: number;
}

/** Some of a node's scripts, and the time of the latest SCRIPT FLUSH that it knows of. */
export interface ScriptList {
  readonly flushTime: number;
  readonly loaded: readonly ListedScript[];
}
