/** Aggregates the footers of all log files, for planning recovery. */
import { higherVersion, mergeClears, NO_CLEARS } from '../../base/databases.js';
import { sumOf } from '../../base/sum.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { AGE_BUCKETS } from '../format/ageHistogram.js';
import type { Footer } from '../format/footer.js';

/** Bytes of records whose time lies in [startMs, endMs). */
interface Bucket {
  readonly startMs: number;
  readonly endMs: number;
  readonly bytes: number;
}

/**
 * Returns the earliest time such that the records from then until `beforeMs` are known to fit in
 * `budgetBytes`, or 0 if all older records fit.
 */
export function findCutoffMs(ages: Bucket[], budgetBytes: number, beforeMs: number): number {
  let left = budgetBytes;
  for (const { startMs, endMs, bytes } of ages) {
    if (startMs >= beforeMs) continue;
    left -= bytes;
    if (left < 0) return Math.min(endMs, beforeMs);
  }
  return 0;
}

/** Estimates the time since which the files have `count` removes, or 0 if they have fewer. */
export function findRemovesCutoffMs(footers: readonly Footer[], count: number): number {
  let left = count;
  const newestFirst = footers.toSorted((a, b) => Number(b.maxVersion - a.maxVersion));
  for (const { removes, minVersion, maxVersion } of newestFirst) {
    const endMs = versionTimeMs(maxVersion) + 1;
    if (removes > left) return endMs - ((endMs - versionTimeMs(minVersion)) * left) / removes;
    left -= removes;
  }
  return 0;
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

export type Totals = Readonly<ReturnType<typeof sumFooters>>;

export function sumFooters(footers: readonly Footer[]) {
  return {
    /** Total size of the writes: puts, removes and edits. */
    bytes: sumOf(footers, ({ bytes }) => bytes),
    writes: sumOf(footers, ({ writes }) => writes),
    removes: sumOf(footers, ({ removes }) => removes),
    edits: sumOf(footers, ({ edits, parts }) => Math.max(edits, parts)),
    renewals: sumOf(footers, ({ renewals }) => renewals),
    /** The entries of the `PurgeAndTieIndex`. */
    purgesAndTies: sumOf(footers, ({ purges, ties }) => purges + ties),
    maxVersion: footers.map(({ maxVersion }) => maxVersion).reduce(higherVersion, 0n),
    clearVersions: footers.map(({ clearVersions }) => clearVersions).reduce(mergeClears, NO_CLEARS),
    /** The histogram buckets of all files, sorted by end time, newest first. */
    ages: footers.flatMap(bucketsOf).sort((a, b) => b.endMs - a.endMs),
  };
}
