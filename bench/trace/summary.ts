/** Summarizes the replays of all traces and capacities. */
import type { Policy } from '../../src/config/config.js';
import type { Baselines, Point, TraceRow } from './point.js';

const DEFAULT_POLICY: Policy = 's3fifo';

/** The relative difference from the reference. Negative means fewer misses. */
export function deviationOf({ misses, referenceMisses }: TraceRow): number {
  return misses / referenceMisses - 1;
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

function largestDeviation(points: readonly Point[], policy: Policy): string {
  const all = points.flatMap((point) =>
    point.rows
      .filter((row) => row.policy === policy)
      .map((row) => ({ label: labelOf(point, row), deviation: deviationOf(row) })),
  );
  const { label, deviation } = all.reduce((a, b) =>
    Math.abs(b.deviation) > Math.abs(a.deviation) ? b : a,
  );
  return `${policy} vs its exact simulation: ${deviationText(deviation)} at most (${label})`;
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
  const over = `${signed(worst.excess)} at most (${worst.label})`;
  return `${DEFAULT_POLICY} vs the best policy: ${over}`;
}

function saving(rows: readonly DefaultRow[]): string {
  const mean = rows.reduce((sum, row) => sum + row.saving, 0) / rows.length;
  const saved = `${percent(Math.abs(mean))} ${mean < 0 ? 'more' : 'fewer'} misses on average`;
  return `${DEFAULT_POLICY} vs exact LRU: ${saved}`;
}

/** One line per policy, and two more for the default policy if it was replayed. */
export function summary(points: readonly Point[]): string[] {
  const policies = [...new Set(points.flatMap(({ rows }) => rows.map(({ policy }) => policy)))];
  const lines = policies.map((policy) => largestDeviation(points, policy));
  const rows = defaultRows(points);
  return rows.length === 0 ? lines : [...lines, excess(rows), saving(rows)];
}
