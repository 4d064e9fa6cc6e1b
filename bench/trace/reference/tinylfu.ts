/**
 * W-TinyLFU (Einziger, Friedman, Manes: "TinyLFU: a highly efficient cache admission policy", TOS
 * 2017, and "Adaptive software cache management", Middleware'18), following Caffeine. New keys
 * enter a window. A key leaving the window is admitted to the main segmented LRU only if its
 * frequency exceeds that of the main victim.
 *
 *     new --> window (LRU) --> probation (LRU) <--> protected (LRU)
 *                                  |
 *                                  `--> candidate against victim, by the sketch
 *
 * The window starts at 1 % and is resized by hill climbing, every ten times the capacity in
 * requests. It moves in the same direction until the hit ratio falls, then reverses. The step
 * decays until the hit ratio jumps.
 *
 * Hill climbing is sensitive: on caches of a few hundred keys, another sketch salt changes the
 * misses by 1 to 2 %. The reference is therefore the median of several runs.
 */
import type { Random } from '../../../src/base/random.js';
import { Links, List } from './list.js';
import type { Simulation } from './simulation.js';
import { Sketch } from './sketch.js';

const ABSENT = 0;
const WINDOW = 1;
const PROBATION = 2;
const PROTECTED = 3;

const MAIN_SHARE = 0.99;
const PROTECTED_SHARE = 0.8;
/** From this frequency, a losing candidate is sometimes admitted, to resist hash flooding. */
const RANDOM_ADMIT_FREQUENCY = 6;
const RANDOM_ADMIT_ONE_IN = 128;

const STEP_SHARE = 0.0625;
const STEP_DECAY = 0.98;
/** A change in hit ratio that resets the step size. */
const RESTART_CHANGE = 0.05;

/** Adapts the window size to maximize the hit ratio. */
class HillClimber {
  readonly #stepMax: number;
  readonly #sampleSize: number;
  #step: number;
  #requests = 0;
  #hits = 0;
  #ratioBefore = 0;

  constructor(capacity: number, sampleSize: number) {
    this.#stepMax = STEP_SHARE * capacity;
    this.#sampleSize = sampleSize;
    this.#step = -this.#stepMax;
  }

  /** Records a request. Returns the change in window size, which is usually 0. */
  count(isHit: boolean): number {
    this.#requests++;
    if (isHit) this.#hits++;
    return this.#requests < this.#sampleSize ? 0 : this.#climb();
  }

  #climb(): number {
    const ratio = this.#hits / this.#requests;
    const change = ratio - this.#ratioBefore;
    const amount = change >= 0 ? this.#step : -this.#step;
    const isJump = Math.abs(change) >= RESTART_CHANGE;
    this.#step = isJump ? Math.sign(amount) * this.#stepMax : STEP_DECAY * amount;
    this.#ratioBefore = ratio;
    this.#requests = 0;
    this.#hits = 0;
    return Math.trunc(amount);
  }
}

export class TinyLfu implements Simulation {
  readonly #capacity: number;
  readonly #random: Random;
  readonly #sketch: Sketch;
  readonly #climber: HillClimber;
  readonly #window: List;
  readonly #probation: List;
  readonly #protected: List;
  readonly #queueOf: Uint8Array;
  #windowMax: number;
  #protectedMax: number;

  /** Keys range from 0 to `keys - 1`. `random` drives the sketch salt and random admission. */
  constructor(capacity: number, keys: number, random: Random) {
    this.#capacity = capacity;
    this.#random = random;
    this.#sketch = new Sketch(capacity, random.below(2 ** 32));
    this.#climber = new HillClimber(capacity, this.#sketch.sampleSize);
    const links = new Links(keys);
    this.#window = new List(links);
    this.#probation = new List(links);
    this.#protected = new List(links);
    this.#queueOf = new Uint8Array(keys);
    this.#windowMax = capacity - Math.floor(capacity * MAIN_SHARE);
    this.#protectedMax = Math.floor((capacity - this.#windowMax) * PROTECTED_SHARE);
  }

  get windowMax(): number {
    return this.#windowMax;
  }

  request(key: number): boolean {
    this.#sketch.increment(key);
    const isHit = this.#queueOf[key] !== ABSENT;
    if (isHit) this.#hit(key);
    else this.#insert(key);
    this.#resize(this.#climber.count(isHit));
    return isHit;
  }

  #hit(key: number): void {
    const queue = this.#queueOf[key];
    if (queue === WINDOW) this.#window.moveToNewest(key);
    else if (queue === PROTECTED) this.#protected.moveToNewest(key);
    else {
      this.#probation.remove(key);
      this.#protected.add(key);
      this.#queueOf[key] = PROTECTED;
      this.#demote();
    }
  }

  #insert(key: number): void {
    this.#window.add(key);
    this.#queueOf[key] = WINDOW;
    while (this.#window.size > this.#windowMax) this.#leaveWindow();
  }

  /**
   * Moves the oldest window key to probation. If the cache is full, it or the victim is evicted.
   */
  #leaveWindow(): void {
    const candidate = this.#window.removeOldest();
    const isFull = this.#size() >= this.#capacity;
    this.#probation.add(candidate);
    this.#queueOf[candidate] = PROBATION;
    if (!isFull) return;
    const victim = this.#probation.oldest;
    const loser = this.#isAdmitted(candidate, victim) ? victim : candidate;
    this.#probation.remove(loser);
    this.#queueOf[loser] = ABSENT;
  }

  #size(): number {
    return this.#window.size + this.#probation.size + this.#protected.size;
  }

  #isAdmitted(candidate: number, victim: number): boolean {
    const frequency = this.#sketch.frequency(candidate);
    if (frequency > this.#sketch.frequency(victim)) return true;
    return frequency >= RANDOM_ADMIT_FREQUENCY && this.#random.below(RANDOM_ADMIT_ONE_IN) === 0;
  }

  #demote(): void {
    while (this.#protected.size > this.#protectedMax) {
      const key = this.#protected.removeOldest();
      this.#probation.add(key);
      this.#queueOf[key] = PROBATION;
    }
  }

  #resize(by: number): void {
    if (by > 0) this.#grow(Math.min(by, this.#protectedMax));
    else if (by < 0) this.#shrink(Math.min(-by, this.#windowMax - 1));
  }

  /** Takes capacity from the protected segment, and the oldest keys from probation. */
  #grow(by: number): void {
    this.#windowMax += by;
    this.#protectedMax -= by;
    this.#demote();
    for (let i = 0; i < by && this.#probation.size > 0; i++) {
      const key = this.#probation.removeOldest();
      this.#window.add(key);
      this.#queueOf[key] = WINDOW;
    }
  }

  #shrink(by: number): void {
    this.#windowMax -= by;
    this.#protectedMax += by;
    for (let i = 0; i < by && this.#window.size > 0; i++) {
      const key = this.#window.removeOldest();
      this.#probation.add(key);
      this.#queueOf[key] = PROBATION;
    }
  }
}
