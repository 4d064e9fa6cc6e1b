/** The bounded map of a near cache. It evicts with the CLOCK (second chance) algorithm. */
import type { Entry } from './entry.js';

/**
 * The share of the limits that one eviction pass frees. A new iterator of a `Map` has to skip the
 * slots of deleted keys, so evicting one entry at a time would take linear time for each.
 */
const EVICTED_SHARE = 1 / 32;

const sizeOf = (key: string, { bytes }: Entry): number => key.length + bytes.length;

export class EntryMap {
  /** The lengths of all keys and stored responses. */
  bytes = 0;
  readonly #map = new Map<string, Entry>();
  readonly #maxItems: number;
  readonly #maxBytes: number;

  constructor(maxItems: number, maxBytes: number) {
    this.#maxItems = maxItems;
    this.#maxBytes = maxBytes;
  }

  get size(): number {
    return this.#map.size;
  }

  get(key: string): Entry | undefined {
    return this.#map.get(key);
  }

  /** Replaces the entry of `key`. One that exceeds `maxBytes` by itself is not stored. */
  set(key: string, entry: Entry): void {
    this.delete(key);
    const size = sizeOf(key, entry);
    if (size > this.#maxBytes) return;
    if (this.size >= this.#maxItems || this.bytes + size > this.#maxBytes) this.#evict(size);
    this.#map.set(key, entry);
    this.bytes += size;
  }

  #evict(neededBytes: number): void {
    const items = this.#maxItems - Math.ceil(this.#maxItems * EVICTED_SHARE);
    const bytes = this.#maxBytes - Math.max(neededBytes, this.#maxBytes * EVICTED_SHARE);
    for (const [key, entry] of this.#map) {
      if (this.size <= items && this.bytes <= bytes) return;
      this.#map.delete(key);
      if (entry.referenced) this.#map.set(key, entry);
      else this.bytes -= sizeOf(key, entry);
      entry.referenced = false;
    }
  }

  delete(key: string): void {
    const entry = this.#map.get(key);
    if (entry === undefined) return;
    this.#map.delete(key);
    this.bytes -= sizeOf(key, entry);
  }

  clear(): void {
    this.#map.clear();
    this.bytes = 0;
  }
}
