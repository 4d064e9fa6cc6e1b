/**
 * Belady's optimal policy (OPT) with bypass. It keeps the keys that will be requested soonest, and
 * does not admit a key that would be the next victim.
 *
 * A cached key is represented by the position of its next request, which is unique. The cache is
 * thus a set of positions: request p hits if p is in the set, and the victim is the maximum. The
 * set is a 32-ary bitmap tree. Keys that are never requested again are not cached.
 */
import type { Simulation } from './simulation.js';

const WORD_BITS = 32;
const NEVER = -1;

/** A set of integers below a limit, with fast access to the maximum. */
class PositionSet {
  size = 0;
  readonly #levels: Uint32Array[] = [];

  constructor(limit: number) {
    let words = limit;
    do {
      words = Math.ceil(words / WORD_BITS);
      this.#levels.push(new Uint32Array(words));
    } while (words > 1);
  }

  has(position: number): boolean {
    const word = this.#levels[0]?.[position >>> 5] ?? 0;
    return ((word >>> (position & 31)) & 1) === 1;
  }

  add(position: number): void {
    this.size++;
    let at = position;
    for (const level of this.#levels) {
      const word = level[at >>> 5] as number;
      level[at >>> 5] = word | (1 << (at & 31));
      if (word !== 0) return;
      at >>>= 5;
    }
  }

  remove(position: number): void {
    this.size--;
    let at = position;
    for (const level of this.#levels) {
      const word = (level[at >>> 5] as number) & ~(1 << (at & 31));
      level[at >>> 5] = word;
      if (word !== 0) return;
      at >>>= 5;
    }
  }

  /** The set must not be empty. */
  largest(): number {
    let at = 0;
    for (let i = this.#levels.length - 1; i >= 0; i--) {
      const word = this.#levels[i]?.[at] ?? 0;
      at = (at << 5) | (31 - Math.clz32(word));
    }
    return at;
  }
}

/** For each request, the position of the next request for the same key, or `NEVER`. */
function nextPositions(stream: Uint32Array, keys: number): Int32Array {
  const next = new Int32Array(stream.length);
  const seen = new Int32Array(keys).fill(NEVER);
  for (let i = stream.length - 1; i >= 0; i--) {
    const key = stream[i] as number;
    next[i] = seen[key] as number;
    seen[key] = i;
  }
  return next;
}

/** `request` must be called once for each request of the trace, in order. */
export class Opt implements Simulation {
  readonly #capacity: number;
  readonly #next: Int32Array;
  readonly #kept: PositionSet;
  #position = 0;

  /** Keys range from 0 to `keys - 1`. */
  constructor(capacity: number, keys: number, stream: Uint32Array) {
    this.#capacity = capacity;
    this.#next = nextPositions(stream, keys);
    this.#kept = new PositionSet(stream.length);
  }

  request(): boolean {
    const position = this.#position++;
    const kept = this.#kept;
    const isHit = kept.has(position);
    if (isHit) kept.remove(position);
    const next = this.#next[position] as number;
    if (next === NEVER) return isHit;
    kept.add(next);
    if (kept.size > this.#capacity) kept.remove(kept.largest());
    return isHit;
  }
}
