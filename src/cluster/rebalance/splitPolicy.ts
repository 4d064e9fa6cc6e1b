/**
 * Decides which range to split and where, as a pure function of the range reports. A range is split
 * at its median when it exceeds the size limit, or when it gets more than a node's share of the
 * requests, so that another node can take one half. Only one split is chosen at a time, because the
 * halves must be measured again.
 */
import { compareKeys, MAX_RANGES, MAX_SPLIT_BYTES } from '../../topology/topology.js';

/** The cluster-wide estimate for one range. */
export interface RangeReport {
  readonly from: Uint8Array;
  /** Total size of the keys and values. */
  readonly bytes: number;
  readonly requestsPerSecond: number;
  /** The key that halves the range's bytes, if any. */
  readonly sizeSplitPoint: Uint8Array | undefined;
  /** The key that halves the range's requests, if any. */
  readonly loadSplitPoint: Uint8Array | undefined;
}

/** The thresholds for splitting a range. */
export interface SplitLimits {
  /** Infinity disables splitting by size. */
  readonly maxBytes: number;
  /** A range below this request rate is never split for load. */
  readonly hotRequestsPerSecond: number;
  /** Fraction by which a range may exceed the mean load per member (`rebalance-threshold`). */
  readonly threshold: number;
}

export interface Split {
  readonly from: Uint8Array;
  readonly reason: 'size' | 'load';
}

/** Automatic splitting stops here, leaving the remaining ranges for manual splits. */
export const MAX_AUTOMATIC_RANGES = (MAX_RANGES * 3) / 4;

/** A range's request rate relative to its allowed share of `total`. Above 1 it must be split. */
export function loadPressure(
  { requestsPerSecond }: RangeReport,
  total: number,
  members: number,
  { hotRequestsPerSecond, threshold }: SplitLimits,
): number {
  if (requestsPerSecond === 0 || requestsPerSecond < hotRequestsPerSecond) return 0;
  return requestsPerSecond / ((total / members) * (1 + threshold));
}

/** Whether `point` is a valid split point strictly inside the range [`from`, `to`). */
function isValidSplitPoint(
  from: Uint8Array,
  to: Uint8Array | undefined,
  point: Uint8Array | undefined,
): point is Uint8Array {
  if (point === undefined || point.length > MAX_SPLIT_BYTES) return false;
  return compareKeys(from, point) < 0 && (to === undefined || compareKeys(point, to) < 0);
}

/** The most urgent split, if any. `reports` must be in range order. */
export function chooseSplit(
  reports: readonly RangeReport[],
  members: number,
  limits: SplitLimits,
): Split | undefined {
  if (reports.length >= MAX_AUTOMATIC_RANGES) return undefined;
  const total = reports.reduce((sum, report) => sum + report.requestsPerSecond, 0);
  let worst = 1;
  let split: Split | undefined;
  for (const [at, report] of reports.entries()) {
    const consider = (reason: Split['reason'], pressure: number, point?: Uint8Array): void => {
      const to = reports[at + 1]?.from;
      if (pressure <= worst || !isValidSplitPoint(report.from, to, point)) return;
      worst = pressure;
      split = { from: point, reason };
    };
    consider('size', report.bytes / limits.maxBytes, report.sizeSplitPoint);
    consider('load', loadPressure(report, total, members, limits), report.loadSplitPoint);
  }
  return split;
}
