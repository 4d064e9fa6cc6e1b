const MIN_DELETES = 256;

/**
 * A `Map` for entries that come and go quickly. V8 links each former table of a map to the next, so
 * once one is in the old generation, every later entry survives the young collections. Replacing
 * the map now and then ends that chain.
 */
export class ChurnMap<K, V> {
  #map = new Map<K, V>();
  #deletes = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  set(key: K, value: V): void {
    this.#map.set(key, value);
  }

  delete(key: K): void {
    if (!this.#map.delete(key) || ++this.#deletes < MIN_DELETES + 4 * this.#map.size) return;
    this.#map = new Map(this.#map);
    this.#deletes = 0;
  }

  clear(): void {
    this.#map = new Map();
  }

  /** The map must not change during the iteration. */
  values(): Iterable<V> {
    return this.#map.values();
  }
}
