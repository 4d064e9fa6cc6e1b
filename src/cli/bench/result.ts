/** The results of a benchmark, and the figures that the terminal and the page both show. */
import type { Histogram, JsHistogram } from 'hdr-histogram-js';
import { sumOf } from '../../base/sum.js';
import type { ErrorCount } from './generator.js';
import { percentileUs, TICKS_PER_US } from './latencies.js';

export interface Result {
  readonly name: string;
  readonly description: string;
  /** This and `latencies` count only the requests that succeeded. */
  readonly requestsPerSecond: number;
  readonly latencies: Histogram;
  /** The requests per second that were due, in a run at a fixed rate. */
  readonly targetRate?: number | undefined;
  readonly isGeneratorSaturated?: boolean;
  readonly misses?: number;
  readonly errors?: readonly ErrorCount[];
}

export interface Report {
  /** Lines that say what was measured, and where. */
  readonly about: readonly string[];
  readonly results: readonly Result[];
}

/** A run at a fixed rate has kept up if it reached this share of it. */
const KEPT_UP = 0.97;

export const countText = (count: number): string => Math.round(count).toLocaleString('en-US');
export const plural = (count: number, noun: string): string =>
  `${countText(count)} ${noun}${count === 1 ? '' : 's'}`;
export const errorCount = ({ errors = [] }: Result): number => sumOf(errors, ({ count }) => count);

/** Three significant digits: `85.2 µs`, `1.2 ms`. */
export function latencyText(us: number): string {
  const rounded = Number(us.toPrecision(3));
  if (rounded < 1e3) return `${rounded} µs`;
  return rounded < 1e6 ? `${rounded / 1e3} ms` : `${rounded / 1e6} s`;
}

export const COLUMNS = ['requests/s', 'p50', 'p99', 'p99.9', 'max', 'errors'];

export function cellsOf(result: Result): string[] {
  const { latencies } = result;
  const percentiles = [50, 99, 99.9, 100].map((percent) =>
    latencies.totalCount === 0 ? '-' : latencyText(percentileUs(latencies, percent)),
  );
  return [countText(result.requestsPerSecond), ...percentiles, countText(errorCount(result))];
}

export const labelOf = ({ name, isGeneratorSaturated }: Result): string =>
  isGeneratorSaturated ? `${name} *` : name;

function problemsOf(result: Result): string[] {
  const { errors = [], misses = 0, targetRate = 0, requestsPerSecond } = result;
  const problems = errors.map(
    ({ code, message, count }) => `${plural(count, 'request')} failed with ${code}: ${message}`,
  );
  if (misses > 0) problems.push(`${plural(misses, 'read')} found no value`);
  if (requestsPerSecond > 0 && requestsPerSecond < targetRate * KEPT_UP)
    problems.push(`did not keep up with ${countText(targetRate)} requests/s`);
  return problems.map((problem) => `${result.name}: ${problem}`);
}

/** The notes that a reader needs in order to trust the table. */
export function notesOf(results: readonly Result[]): string[] {
  const notes = results.flatMap(problemsOf);
  if (results.some((result) => result.isGeneratorSaturated))
    notes.push('* The load generator was saturated, so the server may be faster.');
  if (results.some((result) => result.targetRate !== undefined))
    notes.push('At a fixed rate, a latency counts from when its request was due.');
  return notes;
}

/** A logarithmic axis of latencies, which starts and ends at a power of ten. */
export class LatencyAxis {
  /** The powers of ten on the axis, in microseconds. */
  readonly ticksUs: readonly number[];
  readonly #low: number;
  readonly #decades: number;

  /** Covers all latencies of `results`, each of which must have some. */
  constructor(results: readonly Result[]) {
    const logs = results
      .flatMap(({ latencies }) => [latencies.minNonZeroValue, latencies.maxValue])
      .map((ticks) => Math.log10(ticks / TICKS_PER_US));
    this.#low = Math.floor(Math.min(...logs));
    this.#decades = Math.floor(Math.max(...logs)) + 1 - this.#low;
    this.ticksUs = Array.from({ length: this.#decades + 1 }, (_, n) => 10 ** (this.#low + n));
  }

  /** From 0 to 1. */
  position(us: number): number {
    return Math.max(0, (Math.log10(us) - this.#low) / this.#decades);
  }

  /** Divides the axis into `count` buckets, and gives each one's height relative to the highest. */
  heights(latencies: Histogram, count: number): number[] {
    const source = latencies as JsHistogram;
    const buckets = new Array<number>(count).fill(0);
    for (let index = 0; index < source.countsArrayLength; index++) {
      const position = this.position(source.valueFromIndex(index) / TICKS_PER_US);
      (buckets[Math.min(count - 1, Math.floor(position * count))] as number) +=
        source.getCountAtIndex(index);
    }
    const highest = Math.max(...buckets);
    return buckets.map((bucket) => bucket / highest);
  }
}

export const withLatencies = (results: readonly Result[]): Result[] =>
  results.filter(({ latencies }) => latencies.totalCount > 0);
