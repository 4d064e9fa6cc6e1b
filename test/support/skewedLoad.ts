/**
 * The workload and the oracles of the fault suites' full mode: an application that caches the rows
 * of a database, which is several times larger than the cache, and reads them with a Zipf
 * distribution. It does no I/O, so that the simulator can drive it too. Its steps must not overlap.
 */
import { zipfRanks } from '../../bench/lib/zipf.js';
import type { Random } from '../../src/base/random.js';

const ROWS = 20_000;
const SKEW = 0.99;
/** The standard error of the difference of two measurements is then about 0.7 points. */
const MEASURED_READS = 10_000;
/** Below this the hot keys are not kept, and above it the cache is not full. In percent. */
const STEADY_HITS = { min: 60, max: 90 };
const MAX_LOST_POINTS = 6;
/** At this skew, each doubling of the ranks has about this percentage of the reads. */
const POINTS_PER_DOUBLING = 7;

const keyOf = (rank: number): string => `skewed/${rank}`;
/** Hot and lukewarm rows that change. They miss for that reason, so no hit ratio counts them. */
const CHANGING = new Set(Array.from({ length: 100 }, (_, n) => keyOf(10 * n + 7)));

/** For each key of a read, its value, or undefined for a miss. */
export type Values = readonly (string | undefined)[];

export class SkewedLoad {
  /** The measured hit ratios in percent, by event. The first is the steady state. */
  readonly hits = new Map<string, number>();
  readonly #random: Random;
  readonly #nextRank: () => number;
  readonly #valueBytes: number;
  readonly #report: (problem: string) => void;
  /** By key, the row's version, and the oldest version that the cache may still have. */
  readonly #versions = new Map<string, number>();
  readonly #minVersions = new Map<string, number>();
  readonly #frozen = new Set<string>();
  #lastVersion = 0;
  #clearVersion = 0;

  constructor(random: Random, valueBytes: number, report: (problem: string) => void) {
    this.#random = random;
    this.#nextRank = zipfRanks(ROWS, SKEW, random);
    this.#valueBytes = valueBytes;
    this.#report = report;
  }

  #draw(reads: number): string[] {
    return Array.from({ length: reads }, () => keyOf(this.#nextRank()));
  }

  #versionOf(key: string): number {
    return Math.max(this.#versions.get(key) ?? 0, this.#clearVersion);
  }

  #valueOf(key: string, version = this.#versionOf(key)): string {
    return ''.padEnd(this.#valueBytes, `${version} ${key} `);
  }

  #check(key: string, value: string): void {
    const version = Number.parseInt(value, 10);
    if (version > this.#versionOf(key) || value !== this.#valueOf(key, version))
      this.#report(`${key} has a value that was never written`);
    else if (version < this.#clearVersion) this.#report(`${key} has a cleared value`);
    else if (version < (this.#minVersions.get(key) ?? 0))
      this.#report(`${key} has a deleted value`);
  }

  #missesOf(keys: readonly string[], values: Values): string[] {
    for (const [n, value] of values.entries())
      if (value !== undefined) this.#check(keys[n] as string, value);
    return keys.filter((_, n) => values[n] === undefined);
  }

  /** The distinct keys of the next reads. `fillsFor` checks their values, and gives the fills. */
  read(reads: number) {
    const keys = [...new Set(this.#draw(reads))];
    const fillsFor = (values: Values): [key: string, value: string][] =>
      this.#missesOf(keys, values).map((key) => [key, this.#valueOf(key)]);
    return { keys, fillsFor };
  }

  /** Updates about a tenth of the changing rows. Call `onDeleted` once their keys are deleted. */
  update() {
    const keys = [...CHANGING].filter(
      (key) => this.#random.below(10) === 0 && !this.#frozen.has(key),
    );
    const version = ++this.#lastVersion;
    for (const key of keys) this.#versions.set(key, version);
    const onDeleted = (): void => {
      for (const key of keys) this.#minVersions.set(key, version);
    };
    return { keys, onDeleted };
  }

  /** A write with an unknown outcome may arrive after any delete, so its row changes no more. */
  onUnknownOutcome(key: string): void {
    this.#frozen.add(key);
  }

  onCleared(): void {
    this.#clearVersion = ++this.#lastVersion;
  }

  /**
   * The keys of a measurement, which must refill nothing. `hitsOf` checks their values, and returns
   * the hit ratio in percent. Each has new keys, since the cache favors those that were read.
   */
  measurement() {
    const reads = this.#draw(MEASURED_READS).filter((key) => !CHANGING.has(key));
    const keys = [...new Set(reads), ...CHANGING];
    const hitsOf = (values: Values): number => {
      const misses = new Set(this.#missesOf(keys, values));
      return (100 * reads.filter((key) => !misses.has(key)).length) / reads.length;
    };
    return { keys, hitsOf };
  }

  /**
   * Checks the hit ratio after an event, which may have divided the memory by `shrinkFactor`. The
   * first call gives the steady state.
   */
  expectHits(event: string, hits: number, shrinkFactor = 1): void {
    const lostPoints = MAX_LOST_POINTS + POINTS_PER_DOUBLING * Math.log2(shrinkFactor);
    const [steady] = this.hits.values();
    const range = steady === undefined ? STEADY_HITS : { min: steady - lostPoints, max: 100 };
    this.#expectRange(event, hits, range);
  }

  /** Like `expectHits`, for a node that has kept arbitrary keys instead of the hottest. */
  expectHitsOfPart(event: string, hits: number, shrinkFactor: number): void {
    const [steady = 0] = this.hits.values();
    this.#expectRange(event, hits, { min: steady / shrinkFactor - MAX_LOST_POINTS, max: 100 });
  }

  #expectRange(event: string, hits: number, { min, max }: typeof STEADY_HITS): void {
    this.hits.set(event, hits);
    if (hits < min || hits > max)
      this.#report(`${event}: ${hits.toFixed(1)} % of reads hit, not ${min.toFixed(1)} to ${max}`);
  }
}
