/**
 * Redis' `allkeys-lfu`. Each key has an 8-bit logarithmic counter that decays by one per idle
 * period. The victim has the lowest counter among five sampled keys and a pool of the 16 best
 * candidates from earlier samples.
 *
 * Redis' decay period is one minute. A trace has no clock, so here it is ten times the capacity in
 * requests, counted from the key's last access. Runs differ by a few tenths of a percent because
 * the policy is randomized.
 */
import type { Random } from '../../../src/base/random.js';
import { NONE } from './list.js';
import type { Simulation } from './simulation.js';

const COUNTER_NEW = 5;
const COUNTER_MAX = 255;
const LOG_FACTOR = 10;
const SAMPLES = 5;
const POOL = 16;
const DECAY_PERIOD_FACTOR = 10;

/** Eviction candidates, best last. A key may have been evicted since it was sampled. */
class EvictionPool {
  readonly #keys = new Int32Array(POOL);
  readonly #counters = new Uint8Array(POOL);
  #size = 0;

  /** Adds a sampled key if the pool has space or the key beats the worst candidate. */
  offer(key: number, counter: number): void {
    let index = 0;
    while (index < this.#size && (this.#counters[index] as number) > counter) index++;
    if (this.#size === POOL) {
      if (index === 0) return;
      this.#shift(1, index, -1);
      index--;
    } else {
      this.#shift(index, this.#size, 1);
      this.#size++;
    }
    this.#keys[index] = key;
    this.#counters[index] = counter;
  }

  /** Removes and returns the best candidate, or `NONE`. */
  take(): number {
    if (this.#size === 0) return NONE;
    this.#size--;
    return this.#keys[this.#size] as number;
  }

  #shift(from: number, to: number, by: number): void {
    this.#keys.copyWithin(from + by, from, to);
    this.#counters.copyWithin(from + by, from, to);
  }
}

export class RedisLfu implements Simulation {
  readonly #capacity: number;
  readonly #random: Random;
  readonly #periodRequests: number;
  /** The cached keys in arbitrary order, and the index of each. */
  readonly #keys: Int32Array;
  readonly #indexOf: Int32Array;
  readonly #counters: Uint8Array;
  /** The request number of each key's last access. */
  readonly #lastAccess: Uint32Array;
  readonly #candidates = new EvictionPool();
  #size = 0;
  #requests = 0;

  /** Keys range from 0 to `keys - 1`. */
  constructor(capacity: number, keys: number, random: Random) {
    this.#capacity = capacity;
    this.#random = random;
    this.#periodRequests = capacity * DECAY_PERIOD_FACTOR;
    this.#keys = new Int32Array(capacity);
    this.#indexOf = new Int32Array(keys).fill(NONE);
    this.#counters = new Uint8Array(keys);
    this.#lastAccess = new Uint32Array(keys);
  }

  request(key: number): boolean {
    this.#requests++;
    if (this.#indexOf[key] !== NONE) {
      this.#counters[key] = this.#incremented(this.#decayed(key));
      this.#lastAccess[key] = this.#requests;
      return true;
    }
    if (this.#size === this.#capacity) this.#evict();
    this.#keys[this.#size] = key;
    this.#indexOf[key] = this.#size++;
    this.#counters[key] = COUNTER_NEW;
    this.#lastAccess[key] = this.#requests;
    return false;
  }

  #decayed(key: number): number {
    const idle = this.#requests - (this.#lastAccess[key] as number);
    return Math.max(0, (this.#counters[key] as number) - Math.floor(idle / this.#periodRequests));
  }

  #incremented(counter: number): number {
    if (counter === COUNTER_MAX) return counter;
    const probability = 1 / (Math.max(0, counter - COUNTER_NEW) * LOG_FACTOR + 1);
    return this.#random.fraction() < probability ? counter + 1 : counter;
  }

  #evict(): void {
    for (;;) {
      for (let i = 0; i < SAMPLES; i++) {
        const key = this.#keys[this.#random.below(this.#size)] as number;
        this.#candidates.offer(key, this.#decayed(key));
      }
      if (this.#evictCandidate()) return;
    }
  }

  /** Evicts the best candidate that is still cached. Returns false if there is none. */
  #evictCandidate(): boolean {
    for (let key = this.#candidates.take(); key !== NONE; key = this.#candidates.take()) {
      const index = this.#indexOf[key] as number;
      if (index === NONE) continue;
      const last = this.#keys[--this.#size] as number;
      this.#keys[index] = last;
      this.#indexOf[last] = index;
      this.#indexOf[key] = NONE;
      return true;
    }
    return false;
  }
}
