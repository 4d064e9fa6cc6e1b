/** Work on one thread, and what it takes of a processor. */
import type { Arena } from '../../../src/store/arena.js';
import { Job } from '../../core/job.js';
import { BenchLane } from '../../core/lane.js';
import { FreshKeys } from '../../core/scale/freshKeys.js';
import { evictions } from '../../lib/evictions.js';

/** Requests in a frame. */
export const PER_FRAME = 64;
/** Memory for each key where they are to be evicted: a little more than one takes. */
export const EVICTING_BYTES_PER_KEY = 176;
/** An arena has long been full when it has evicted so many times what it holds. */
const FULL_ROUNDS = 3;

/** Takes turns for a while, each of so many operations; nanoseconds of processor time for one. */
export function nsOf(turn: () => number, forMs: number): number {
  const before = process.cpuUsage();
  const endMs = performance.now() + forMs;
  let operations = 0;
  while (performance.now() < endMs) operations += turn();
  const { user, system } = process.cpuUsage(before);
  return ((user + system) * 1000) / operations;
}

/** Fills an empty arena until it has long been full; turns of SETs of new keys into it. */
export function evictingTurns(arena: Arena): () => number {
  const fresh = new FreshKeys(0);
  const job = new Job(new BenchLane(arena, 0), fresh.pool, (from, to) => fresh.renew(from, to));
  do job.turn(PER_FRAME);
  while (evictions(arena) < FULL_ROUNDS * arena.stats().items);
  return () => job.turn(PER_FRAME);
}
