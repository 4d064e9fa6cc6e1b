/** Feeds a request pool to a lane in a loop, one tick at a time. */
import type { Pool } from '../lib/driver/pool.js';
import { HIT_BYTES, STORED_BYTES } from '../lib/orlopRequests.js';
import type { BenchLane } from './lane.js';

/** Operations per tick: what a busy node collects from its sockets for one core call. */
export const OPS_PER_TICK = 1024;

/** Expected response bytes per tick if every GET hits and every SET succeeds. */
function bytesPerTick(pool: Pool): Float64Array {
  const { sets } = pool.sequence;
  const bytes = new Float64Array(Math.ceil(sets.length / OPS_PER_TICK));
  sets.forEach((isSet, unit) => {
    const tick = Math.floor(unit / OPS_PER_TICK);
    bytes[tick] = (bytes[tick] ?? 0) + (isSet === 1 ? STORED_BYTES : HIT_BYTES);
  });
  return bytes;
}

/** Runs a pool on one lane and checks the response size of every tick. */
export class Job {
  readonly pool: Pool;
  readonly #lane: BenchLane;
  readonly #renew: ((from: number, to: number) => void) | undefined;
  readonly #bytesPerTick: Float64Array;
  readonly #units: number;
  #unit = 0;

  /** `renew` is called before each tick and may rewrite the units from..to-1. */
  constructor(lane: BenchLane, pool: Pool, renew?: (from: number, to: number) => void) {
    this.#lane = lane;
    this.pool = pool;
    this.#renew = renew;
    this.#bytesPerTick = bytesPerTick(pool);
    this.#units = pool.starts.length - 1;
  }

  /** Runs one tick in frames of `perFrame` and returns its operation count. Throws on a miss. */
  tick(perFrame: number): number {
    const from = this.#unit === this.#units ? 0 : this.#unit;
    const to = Math.min(this.#units, from + OPS_PER_TICK);
    this.#renew?.(from, to);
    const before = this.#lane.responseBytes;
    this.#lane.tick(this.pool, from, to, perFrame);
    const missing =
      (this.#bytesPerTick[from / OPS_PER_TICK] ?? 0) - (this.#lane.responseBytes - before);
    if (missing !== 0)
      throw new Error(`the ${to - from} responses of a tick are ${missing} bytes short`);
    this.#unit = to;
    return to - from;
  }

  /** Runs the whole pool once and returns the operation count. */
  pass(perFrame: number): number {
    let done = 0;
    do done += this.tick(perFrame);
    while (this.#unit < this.#units);
    return done;
  }
}
