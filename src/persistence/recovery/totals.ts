/** Aggregates the footers of all log files, for planning recovery. */
import { type ClearVersions, higherVersion, mergeClears, NO_CLEARS } from '../../base/databases.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { AGE_BUCKETS } from '../format/ageHistogram.js';
import type { Footer } from '../format/footer.js';

/** Bytes of records whose time lies in [startMs, endMs). */
interface Bucket {
  readonly startMs: number;
  readonly endMs: number;
  readonly bytes: number;
}

/** The histogram buckets of all files, sorted by end time, newest first. */
export class MergedHistogram {
  readonly #buckets: readonly Bucket[];

  constructor(footers: readonly Footer[]) {
    this.#buckets = footers.flatMap(bucketsOf).sort((a, b) => b.endMs - a.endMs);
  }

  /**
   * Returns the earliest time such that the records from then until `beforeMs` are known to fit in
   * `budgetBytes`, or 0 if all older records fit.
   */
  cutoffMs(budgetBytes: number, beforeMs: number): number {
    let left = budgetBytes;
    for (const { startMs, endMs, bytes } of this.#buckets) {
      if (startMs >= beforeMs) continue;
      left -= bytes;
      if (left < 0) return Math.min(endMs, beforeMs);
    }
    return 0;
  }
}

function bucketsOf({ ages, minVersion }: Footer): Bucket[] {
  const buckets: Bucket[] = [];
  for (let bucket = 0; bucket < AGE_BUCKETS; bucket++) {
    const bytes = ages.bytes[bucket] ?? 0;
    // The first bucket also counts records older than its start.
    const startMs = bucket === 0 ? versionTimeMs(minVersion) : ages.baseMs + bucket * ages.bucketMs;
    if (bytes > 0)
      buckets.push({ startMs, endMs: ages.baseMs + (bucket + 1) * ages.bucketMs, bytes });
  }
  return buckets;
}

export interface Totals {
  /** Total size of the writes: puts, removes and edits. */
  readonly bytes: number;
  readonly writes: number;
  readonly removes: number;
  readonly edits: number;
  readonly purges: number;
  readonly maxVersion: bigint;
  readonly clearVersions: ClearVersions;
  readonly ages: MergedHistogram;
}

export function sumFooters(footers: readonly Footer[]): Totals {
  return {
    bytes: footers.reduce((sum, { bytes }) => sum + bytes, 0),
    writes: footers.reduce((sum, { writes }) => sum + writes, 0),
    removes: footers.reduce((sum, { removes }) => sum + removes, 0),
    edits: footers.reduce((sum, { edits }) => sum + edits, 0),
    purges: footers.reduce((sum, { purges }) => sum + purges, 0),
    maxVersion: footers.map(({ maxVersion }) => maxVersion).reduce(higherVersion, 0n),
    clearVersions: footers.map(({ clearVersions }) => clearVersions).reduce(mergeClears, NO_CLEARS),
    ages: new MergedHistogram(footers),
  };
}
