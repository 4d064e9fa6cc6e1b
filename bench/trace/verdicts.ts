/** Checks the results against the hit ratio goals. */
import type { Policy } from '../../src/config/config.js';
import { verdict } from '../lib/goals.js';
import type { Baselines, Point, TraceRow } from './point.js';

const DEFAULT_POLICY: Policy = 's3fifo';

/** The tolerated deviation from the reference. Small caches get a wider bound. */
const DEVIATION_MAX = 0.02;
const SMALL_CAPACITY = 1000;
const SMALL_DEVIATION_MAX = 0.05;
const FIDELITY_GOAL =
  `within ${DEVIATION_MAX * 100} % ` + `(${SMALL_DEVIATION_MAX * 100} % below ${SMALL_CAPACITY})`;
/** How many more misses than the best policy the default may have. */
const EXCESS_MAX = 0.03;
/** The required mean reduction in misses of the default policy, relative to LRU. */
const SAVING_MIN = 0.04;

/** The relative difference from the reference. Negative means fewer misses. */
export function deviationOf({ misses, referenceMisses }: TraceRow): number {
  return misses / referenceMisses - 1;
}

export function deviationMax(capacity: number): number {
  return capacity < SMALL_CAPACITY ? SMALL_DEVIATION_MAX : DEVIATION_MAX;
}

/**
 * Whether a replay matches its reference. With expiry the store may miss less, because it reclaims
 * expired items and the references do not.
 */
export function matchesReference(row: TraceRow, expires: boolean): boolean {
  const beyond = row.misses - row.referenceMisses;
  const bound = row.referenceMisses * deviationMax(row.capacity);
  return beyond <= bound && (expires || beyond >= -bound);
}

/** The fewest misses of any replay or reference, excluding OPT. */
export function bestOf(rows: readonly TraceRow[], baselines: Baselines): number {
  const { lru, pureLfu, s3fifoAtTwo } = baselines;
  const all = rows.flatMap(({ misses, referenceMisses }) => [misses, referenceMisses]);
  return Math.min(lru, pureLfu, s3fifoAtTwo, ...all);
}

const percent = (part: number): string => `${(part * 100).toFixed(1)} %`;

function signed(part: number): string {
  return `${part < 0 ? '−' : '+'}${percent(Math.abs(part))}`;
}

/** Formats a fraction as a signed percentage: `+0.31 %`. */
export function deviationText(part: number): string {
  return `${part < 0 ? '−' : '+'}${Math.abs(part * 100).toFixed(2)} %`;
}

const labelOf = (point: Point, row: TraceRow): string =>
  `${point.stream.name}, capacity ${point.capacity}, ${row.threads} thr`;

function fidelity(points: readonly Point[], policy: Policy): string[] {
  const all = points.flatMap((point) =>
    point.rows
      .filter((row) => row.policy === policy)
      .map((row) => ({
        point,
        row,
        isMet: matchesReference(row, point.stream.expiries !== undefined),
      })),
  );
  const outliers = all.filter(({ isMet }) => !isMet);
  const lines = outliers.map(
    ({ point, row }) => `  ${labelOf(point, row)}: ${deviationText(deviationOf(row))}`,
  );
  const count = `${all.length - outliers.length} of ${all.length}`;
  return [`${policy}: ${verdict(outliers.length === 0, FIDELITY_GOAL)} at ${count}`, ...lines];
}

interface DefaultRow {
  readonly label: string;
  readonly excess: number;
  readonly saving: number;
}

function defaultRows(points: readonly Point[]): DefaultRow[] {
  return points.flatMap((point) =>
    point.rows
      .filter(({ policy }) => policy === DEFAULT_POLICY)
      .map((row) => ({
        label: labelOf(point, row),
        excess: row.misses / bestOf(point.rows, point.baselines) - 1,
        saving: 1 - row.misses / point.baselines.lru,
      })),
  );
}

function excess(rows: readonly DefaultRow[]): string {
  const worst = rows.reduce((a, b) => (b.excess > a.excess ? b : a));
  const met = verdict(worst.excess <= EXCESS_MAX, `never more than ${EXCESS_MAX * 100} %`);
  const over = `${signed(worst.excess)} at most (${worst.label})`;
  return `${DEFAULT_POLICY} vs the best policy: ${over}, ${met}`;
}

function saving(rows: readonly DefaultRow[]): string {
  const mean = rows.reduce((sum, row) => sum + row.saving, 0) / rows.length;
  const met = verdict(mean >= SAVING_MIN, `at least ${SAVING_MIN * 100} %`);
  const saved = `${percent(Math.abs(mean))} ${mean < 0 ? 'more' : 'fewer'} misses on average`;
  return `${DEFAULT_POLICY} vs exact LRU: ${saved}, ${met}`;
}

/** One line per goal. The default policy's goals are included only if it was replayed. */
export function verdicts(points: readonly Point[]): string[] {
  const policies = [...new Set(points.flatMap(({ rows }) => rows.map(({ policy }) => policy)))];
  const lines = policies.flatMap((policy) => fidelity(points, policy));
  const rows = defaultRows(points);
  return rows.length === 0 ? lines : [...lines, excess(rows), saving(rows)];
}
