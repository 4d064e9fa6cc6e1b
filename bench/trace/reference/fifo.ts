import { Links, List } from './list.js';
import type { Simulation } from './simulation.js';

/** First in, first out. */
export class Fifo implements Simulation {
  readonly #capacity: number;
  readonly #list: List;
  readonly #isCached: Uint8Array;

  /** Keys range from 0 to `keys - 1`. */
  constructor(capacity: number, keys: number) {
    this.#capacity = capacity;
    this.#list = new List(new Links(keys));
    this.#isCached = new Uint8Array(keys);
  }

  request(key: number): boolean {
    if (this.#isCached[key] === 1) return true;
    if (this.#list.size >= this.#capacity) this.#isCached[this.#list.removeOldest()] = 0;
    this.#list.add(key);
    this.#isCached[key] = 1;
    return false;
  }
}
