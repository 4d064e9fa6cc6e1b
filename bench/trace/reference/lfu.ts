import { NONE } from './list.js';
import type { Simulation } from './simulation.js';

/** `#lastOf` doubles when needed. */
const INITIAL_COUNTS = 1024;

/**
 * Exact least frequently used, without aging. Counts start at 1 and reset only on eviction, so the
 * policy does badly when popularity shifts. Ties evict the key that reached the count first.
 *
 * All keys are in one list, ordered by count and then by age, so the victim is at the head. A hit
 * moves a key behind the last key of the next count, which is tracked for each count.
 *
 *     first   1 1 1 1   2 2   5 5 5   9   last
 *                   ^     ^       ^   ^
 */
export class Lfu implements Simulation {
  readonly #capacity: number;
  readonly #before: Int32Array;
  readonly #after: Int32Array;
  /** Requests for each key since its insertion, or 0 if it is not cached. */
  readonly #counts: Uint32Array;
  /** The last key with each count, or `NONE`. */
  #lastOf = new Int32Array(INITIAL_COUNTS).fill(NONE);
  #first = NONE;
  #size = 0;

  /** Keys range from 0 to `keys - 1`. */
  constructor(capacity: number, keys: number) {
    this.#capacity = capacity;
    this.#before = new Int32Array(keys).fill(NONE);
    this.#after = new Int32Array(keys).fill(NONE);
    this.#counts = new Uint32Array(keys);
  }

  request(key: number): boolean {
    const count = this.#counts[key] as number;
    if (count > 0) {
      this.#promote(key, count);
      return true;
    }
    if (this.#size >= this.#capacity) this.#evict();
    this.#insert(key, 1, this.#lastOf[1] as number);
    this.#size++;
    return false;
  }

  /** Moves `key` behind the last key of the next count or, if there is none, of its own count. */
  #promote(key: number, count: number): void {
    if (count + 1 === this.#lastOf.length) this.#extend();
    let previous = this.#lastOf[count + 1] as number;
    if (previous === NONE) previous = this.#lastOf[count] as number;
    if (previous === key) previous = this.#before[key] as number;
    this.#remove(key);
    this.#insert(key, count + 1, previous);
  }

  #extend(): void {
    const wider = new Int32Array(this.#lastOf.length * 2).fill(NONE);
    wider.set(this.#lastOf);
    this.#lastOf = wider;
  }

  #evict(): void {
    const victim = this.#first;
    this.#remove(victim);
    this.#counts[victim] = 0;
    this.#size--;
  }

  /** Inserts `key` after `previous`, as the last key with `count`. */
  #insert(key: number, count: number, previous: number): void {
    const after = previous === NONE ? this.#first : (this.#after[previous] as number);
    this.#before[key] = previous;
    this.#after[key] = after;
    if (previous === NONE) this.#first = key;
    else this.#after[previous] = key;
    if (after !== NONE) this.#before[after] = key;
    this.#counts[key] = count;
    this.#lastOf[count] = key;
  }

  #remove(key: number): void {
    const before = this.#before[key] as number;
    const after = this.#after[key] as number;
    if (before === NONE) this.#first = after;
    else this.#after[before] = after;
    if (after !== NONE) this.#before[after] = before;
    const count = this.#counts[key] as number;
    if (this.#lastOf[count] !== key) return;
    const hasMore = before !== NONE && this.#counts[before] === count;
    this.#lastOf[count] = hasMore ? before : NONE;
  }
}
