import { Links, List } from './list.js';
import type { Simulation } from './simulation.js';

const ABSENT = 0;
const SMALL = 1;
const MAIN = 2;
const GHOST = 3;

const FREQUENCY_MAX = 3;
const SMALL_SHARE = 0.1;
const GHOST_SHARE = 0.9;

/**
 * S3-FIFO (Yang, Zhang, Qiu, Yue, Vinayak: "FIFO queues are all you need for cache eviction",
 * SOSP'23), following libCacheSim: eviction takes from the main queue while it exceeds its share,
 * and the ghost queue holds 90 % of the capacity.
 */
export class S3Fifo implements Simulation {
  readonly #capacity: number;
  readonly #mainShare: number;
  readonly #ghostShare: number;
  readonly #promotion: number;
  readonly #small: List;
  readonly #main: List;
  readonly #ghost: List;
  readonly #queueOf: Uint8Array;
  readonly #frequency: Uint8Array;

  /**
   * Keys range from 0 to `keys - 1`. A key moves to the main queue if it had `promotion` hits in
   * the small queue.
   */
  constructor(capacity: number, keys: number, promotion: number) {
    this.#capacity = capacity;
    this.#mainShare = capacity - Math.floor(capacity * SMALL_SHARE);
    this.#ghostShare = Math.floor(capacity * GHOST_SHARE);
    this.#promotion = promotion;
    const links = new Links(keys);
    this.#small = new List(links);
    this.#main = new List(links);
    this.#ghost = new List(links);
    this.#queueOf = new Uint8Array(keys);
    this.#frequency = new Uint8Array(keys);
  }

  request(key: number): boolean {
    const queue = this.#queueOf[key];
    if (queue === SMALL || queue === MAIN) {
      const frequency = this.#frequency[key] as number;
      if (frequency < FREQUENCY_MAX) this.#frequency[key] = frequency + 1;
      return true;
    }
    if (queue === GHOST) this.#ghost.remove(key);
    this.#queueOf[key] = ABSENT;
    while (this.#small.size + this.#main.size >= this.#capacity) this.#evict();
    this.#enter(key, queue === GHOST ? MAIN : SMALL);
    return false;
  }

  #enter(key: number, queue: typeof SMALL | typeof MAIN): void {
    (queue === SMALL ? this.#small : this.#main).add(key);
    this.#queueOf[key] = queue;
    this.#frequency[key] = 0;
  }

  #evict(): void {
    if (this.#main.size > this.#mainShare || this.#small.size === 0) this.#evictMain();
    else this.#evictSmall();
  }

  /** Promotes keys with enough hits, and evicts the first key without. */
  #evictSmall(): void {
    while (this.#small.size > 0) {
      const key = this.#small.removeOldest();
      if ((this.#frequency[key] as number) < this.#promotion) {
        this.#addGhost(key);
        return;
      }
      this.#enter(key, MAIN);
    }
  }

  #evictMain(): void {
    for (;;) {
      const key = this.#main.removeOldest();
      const frequency = this.#frequency[key] as number;
      if (frequency === 0) {
        this.#queueOf[key] = ABSENT;
        return;
      }
      this.#main.add(key);
      this.#frequency[key] = frequency - 1;
    }
  }

  #addGhost(key: number): void {
    this.#queueOf[key] = ABSENT;
    if (this.#ghostShare === 0) return;
    if (this.#ghost.size >= this.#ghostShare) this.#queueOf[this.#ghost.removeOldest()] = ABSENT;
    this.#ghost.add(key);
    this.#queueOf[key] = GHOST;
  }
}
