/** Single-threaded workloads and CPU timing for the limit benchmarks. */
import type { Arena } from '../../../src/store/arena.js';
import { Job } from '../../core/job.js';
import { BenchLane } from '../../core/lane.js';
import { FreshKeys } from '../../core/scale/freshKeys.js';
import { evictions } from '../../lib/evictions.js';

/** Requests per frame. */
export const PER_FRAME = 64;
/** Memory per key in evicting scenarios: slightly more than one item takes. */
export const EVICTING_BYTES_PER_KEY = 176;
/** An arena is in steady state once it has evicted this many times its item count. */
const FULL_ROUNDS = 3;

/** Calls `tick`, which returns its operation count, for `forMs`. Returns CPU ns per operation. */
export function cpuNsPerOp(tick: () => number, forMs: number): number {
  const before = process.cpuUsage();
  const endMs = performance.now() + forMs;
  let operations = 0;
  while (performance.now() < endMs) operations += tick();
  const { user, system } = process.cpuUsage(before);
  return ((user + system) * 1000) / operations;
}

/** Fills an empty arena to steady state. Returns a tick function that inserts new keys. */
export function prepareEvicting(arena: Arena): () => number {
  const fresh = new FreshKeys(0);
  const job = new Job(new BenchLane(arena, 0), fresh.pool, (from, to) => fresh.renew(from, to));
  do job.tick(PER_FRAME);
  while (evictions(arena) < FULL_ROUNDS * arena.stats().items);
  return () => job.tick(PER_FRAME);
}
