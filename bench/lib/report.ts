/** The result format shared by all benchmarks: JSON rows and terminal tables. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import Table from 'cli-table3';
import { packageFile } from '../../src/base/packageRoot.js';
import type { RunMetadata } from './runMetadata.js';

/** One result. Fields that do not apply are null. */
export interface Row {
  /** The measured system, such as `orlop`, `redis`, `valkey` or `memcached`. */
  readonly system: string;
  /** Name and version, in benchmarks that compare servers: `Redis 8.8.0`. */
  readonly server?: string;
  /** The benchmark and its parameters: `load depth 16`. */
  readonly scenario: string;
  readonly opsPerSecond: number;
  readonly p50Us: number | null;
  readonly p99Us: number | null;
  readonly p999Us: number | null;
  /** CPU time of the measured process per operation, over all its threads. */
  readonly cpuUsPerOp: number | null;
  /** The `medianRatio` of that CPU time to Redis', or to that of the build in its place. */
  readonly cpuRatio?: number;
  /** Fraction of a core used by the driver. Near 1, the driver may be the bottleneck. */
  readonly driverCpu: number | null;
  /** The stored size of the value in `compression`, and the peak memory in `container`. */
  readonly bytes?: number;
}

/** The figures of a row that has measured nothing. A row overrides those that it has. */
export const UNMEASURED = {
  opsPerSecond: 0,
  p50Us: null,
  p99Us: null,
  p999Us: null,
  cpuUsPerOp: null,
  driverCpu: null,
} as const;

/** The directory for local results. */
export function resultsDirectory(): string {
  return packageFile('bench', 'results');
}

const digits = (value: number | null, count: number): number | null =>
  value === null ? null : Number(value.toFixed(count));

/** Rounds a row to meaningful precision. */
export function rounded(row: Row): Row {
  return {
    system: row.system,
    ...(row.server !== undefined && { server: row.server }),
    scenario: row.scenario,
    opsPerSecond: Math.round(row.opsPerSecond),
    p50Us: digits(row.p50Us, 1),
    p99Us: digits(row.p99Us, 1),
    p999Us: digits(row.p999Us, 1),
    cpuUsPerOp: digits(row.cpuUsPerOp, 4),
    ...(row.cpuRatio !== undefined && { cpuRatio: Number(row.cpuRatio.toFixed(3)) }),
    driverCpu: digits(row.driverCpu, 3),
    ...(row.bytes !== undefined && { bytes: row.bytes }),
  };
}

/** Formats rows as a JSON array with one row per line. */
export function rowsJson(rows: readonly Row[]): string {
  return `[\n${rows.map((row) => `  ${JSON.stringify(rounded(row))}`).join(',\n')}\n]\n`;
}

/** Writes the rows to `NAME.json` and the run metadata to `NAME.about.json`. */
export function writeReport(name: string, rows: readonly Row[], about: RunMetadata): void {
  writeResult(`${name}.json`, rowsJson(rows));
  writeResult(`${name}.about.json`, `${JSON.stringify(about, undefined, 2)}\n`);
}

/** Writes a file to the results directory. */
export function writeResult(file: string, text: string): void {
  mkdirSync(resultsDirectory(), { recursive: true });
  writeFileSync(join(resultsDirectory(), file), text);
}

/** Formats a rate: `8.53 M/s`, `144 k/s`. */
export function rateText(perSecond: number): string {
  if (perSecond >= 1e6) return `${(perSecond / 1e6).toFixed(2)} M/s`;
  if (perSecond >= 1e3) return `${(perSecond / 1e3).toFixed(perSecond < 1e4 ? 1 : 0)} k/s`;
  return `${perSecond.toFixed(0)} /s`;
}

/** Formats microseconds; a dash for null. */
export function usText(us: number | null): string {
  if (us === null) return '–';
  return us.toFixed(us < 10 ? 2 : us < 1000 ? 1 : 0);
}

/** Table cells for a row's throughput, three latency percentiles and CPU time. */
export function metricCells(row: Row): string[] {
  const micros = [row.p50Us, row.p99Us, row.p999Us, row.cpuUsPerOp].map(usText);
  return [rateText(row.opsPerSecond), ...micros];
}

/** A row for a result measured only in CPU time, at `ns` nanoseconds per operation. */
export function cpuRow(system: string, scenario: string, ns: number): Row {
  return { ...UNMEASURED, system, scenario, opsPerSecond: 1e9 / ns, cpuUsPerOp: ns / 1000 };
}

/** Formats a terminal table. All columns but the first are right-aligned. */
export function table(head: readonly string[], lines: readonly (readonly string[])[]): string {
  const aligned = head.map((_, column) => (column === 0 ? 'left' : 'right'));
  const drawn = new Table({
    head: [...head],
    colAligns: aligned as ('left' | 'right')[],
    style: { head: [], border: [], compact: true },
  });
  for (const line of lines) drawn.push([...line]);
  return drawn.toString();
}

/** The median. Throws if `values` is empty. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle];
  if (upper === undefined) throw new Error('cannot take the median of an empty list');
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? upper) + upper) / 2;
}

/** The mean for ratios: one that is doubled and one that is halved cancel out. */
export function geometricMean(values: readonly number[]): number {
  return Math.exp(values.reduce((sum, value) => sum + Math.log(value), 0) / values.length);
}

/**
 * The median of per-round ratios. The two sides of each ratio are measured seconds apart, so drift
 * in machine speed largely cancels out.
 */
export function medianRatio(ours: readonly number[], theirs: readonly number[]): number {
  if (ours.length !== theirs.length) throw new Error('the series have different numbers of rounds');
  return median(ours.map((value, round) => value / (theirs[round] ?? Number.NaN)));
}
