/** The counts of one namespace, or of a client's own calls, since it was created. */
export interface NamespaceStats {
  /** Keys that `get`, `getOrSet` and their other forms have found. */
  readonly hits: number;
  readonly misses: number;
  /** Keys that `getOrSet` has found after their `ttl`. They count as neither hit nor miss. */
  readonly stale: number;
  /** Calls of a loader that have ended, and how many of them failed or timed out. */
  readonly loads: number;
  readonly loadErrors: number;
  /** The time that these calls took together, in milliseconds. */
  readonly loadMs: number;
  /** Requests to the cache that failed, also those that `getOrSet` went on without. */
  readonly errors: number;
}

/** The result of a read by `getOrSet`. */
export type Found = 'hit' | 'miss' | 'stale';

export class Counters implements NamespaceStats {
  hits = 0;
  misses = 0;
  stale = 0;
  loads = 0;
  loadErrors = 0;
  loadMs = 0;
  errors = 0;

  /** Counts the result of a read, in which undefined is a miss, and returns it. */
  countRead<T>(result: T): T {
    if (result === undefined) this.misses++;
    else this.hits++;
    return result;
  }

  countFound(found: Found): void {
    if (found === 'hit') this.hits++;
    else if (found === 'miss') this.misses++;
    else this.stale++;
  }

  countLoad(durationMs: number, hasFailed: boolean): void {
    this.loads++;
    this.loadMs += durationMs;
    if (hasFailed) this.loadErrors++;
  }
}
