/** The counts of the recent past, by the minute, and the hit ratios that follow from them. */
import { MEMORY_FACTORS } from '../../protocol/http/hitRatioCurve.js';

const MINUTE_MS = 60_000;
/** A window has the lower number of minutes, or up to the higher one if it lacks samples. */
const MINUTES = { min: 15, max: 60 };
export const MIN_SAMPLED_READS = 1000;
const ACTUAL_SIZE = MEMORY_FACTORS.indexOf(1);

/** How full the caches are at some time. */
export interface Fill {
  /** The `usedShare` of the largest miniature. */
  readonly largestShare: number;
  /** The store's `itemBytes`, and its evictions so far. */
  readonly bytes: number;
  readonly evictions: number;
}

export class Counts {
  /** The store's, for all keys. */
  hits = 0;
  misses = 0;
  /** The store's, for the sampled keys. */
  sampledReads = 0;
  sampledMisses = 0;
  /** By memory factor. */
  readonly simulatedMisses = MEMORY_FACTORS.map(() => 0);
  /** The records that the core has written, and those of them that were replayed. */
  records = 0;
  replayed = 0;
  /** On the monotonic clock. */
  readonly startMs: number;
  readonly startFill: Fill;

  constructor(startMs: number, startFill: Fill) {
    this.startMs = startMs;
    this.startFill = startFill;
  }

  get reads(): number {
    return this.hits + this.misses;
  }

  add(other: Counts): this {
    this.hits += other.hits;
    this.misses += other.misses;
    this.sampledReads += other.sampledReads;
    this.sampledMisses += other.sampledMisses;
    this.records += other.records;
    this.replayed += other.replayed;
    for (const [at, misses] of other.simulatedMisses.entries())
      this.simulatedMisses[at] = (this.simulatedMisses[at] ?? 0) + misses;
    return this;
  }

  /**
   * The measured hit ratio, plus the misses that each size avoids compared with the miniature of
   * the actual size. As in SHARDS-adj, they are divided by the expected number of sampled reads,
   * not the actual one. So it does not matter whether a very hot key is in the sample.
   */
  hitRatios(rate: number): number[] {
    const measured = this.hits / this.reads;
    let smaller = 0;
    return this.simulatedMisses.map((misses, at) => {
      const ratio = measured + this.#missesAbove(misses) / (rate * this.reads);
      // Noise must not make more memory look worse.
      smaller = Math.max(smaller, Math.min(ratio, at < ACTUAL_SIZE ? measured : 1));
      return smaller;
    });
  }

  /** How far the miniature of the actual size is from the store, as a share of the reads. */
  simulationError(rate: number): number {
    return Math.abs(this.#missesAbove(this.sampledMisses)) / (rate * this.reads);
  }

  #missesAbove(misses: number): number {
    return (this.simulatedMisses[ACTUAL_SIZE] ?? 0) - misses;
  }
}

export class Window {
  /** The latest first. */
  readonly #minutes: [Counts, ...Counts[]];

  constructor(nowMs: number) {
    this.#minutes = [new Counts(nowMs, { largestShare: 0, bytes: 0, evictions: 0 })];
  }

  get current(): Counts {
    return this.#minutes[0];
  }

  isMinuteOver(nowMs: number): boolean {
    return nowMs - this.current.startMs >= MINUTE_MS;
  }

  beginMinute(nowMs: number, fill: Fill): void {
    this.#minutes.unshift(new Counts(nowMs, fill));
    this.#minutes.splice(MINUTES.max);
  }

  total(): Counts {
    let total = this.current;
    for (const minute of this.#minutes.slice(1)) {
      const isLongEnough = this.current.startMs - total.startMs >= MINUTES.min * MINUTE_MS;
      if (isLongEnough && total.sampledReads >= MIN_SAMPLED_READS) break;
      total = new Counts(minute.startMs, minute.startFill).add(minute).add(total);
    }
    return total;
  }
}
