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
