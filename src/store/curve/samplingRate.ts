/**
 * Chooses the share of the keys to sample: enough to fill the miniatures with small items, unless
 * the load would make that too expensive. A change discards the simulation, so the rate stays until
 * it is twice too high or four times too low.
 */
import { MINIATURE_BYTES } from './miniatureCache.js';

/** The mean size of a scaled item. At much less, too many would be below the smallest item. */
const SCALED_ITEM_BYTES = 128;
const SAMPLED_ITEMS = MINIATURE_BYTES / SCALED_ITEM_BYTES;

/** The load is measured over this time. */
export const LOAD_PERIOD_MS = 10_000;
/** The records that a period should have. At twice as many, the rate is lowered. */
const RECORDS_PER_PERIOD = 12_500;
/** Per period. A peak of the load is half forgotten after 23 minutes. */
const PEAK_DECAY = 0.995;

export class SamplingRate {
  #value: number;
  /** The number of items that the full store holds. */
  capacityItems: number;
  /** Estimated requests for all keys: in this period, and in the busiest recent one. */
  #load = 0;
  #peakLoad = 0;

  constructor(capacityItems: number) {
    this.capacityItems = capacityItems;
    this.#value = this.#wanted;
  }

  get value(): number {
    return this.#value;
  }

  /** The number of sampled keys in the full store. */
  get sampledItems(): number {
    return this.#value * this.capacityItems;
  }

  get #wanted(): number {
    return Math.min(1, SAMPLED_ITEMS / this.capacityItems, RECORDS_PER_PERIOD / this.#peakLoad);
  }

  countRecords(records: number): void {
    this.#load += records / this.#value;
    this.#peakLoad = Math.max(this.#peakLoad, this.#load);
  }

  /** For bursts that overflow the ring, although the mean load is low. */
  halve(): void {
    this.#peakLoad = Math.max(this.#peakLoad, (2 * RECORDS_PER_PERIOD + 1) / this.#value);
  }

  endPeriod(): void {
    this.#load = 0;
    this.#peakLoad *= PEAK_DECAY;
  }

  /** Returns whether the rate has changed. */
  update(): boolean {
    const wanted = this.#wanted;
    if (wanted > this.#value / 2 && wanted < 4 * this.#value) return false;
    this.#value = wanted;
    return true;
  }
}
