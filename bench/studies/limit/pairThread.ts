/** One of the two worker threads of `pairs.ts`. */
import { parentPort, workerData } from 'node:worker_threads';
import { awaitBarrier } from '../../lib/barrier.js';
import { generateRequests } from '../../lib/requestSequence.js';
import { type PairCommand, type PairData, PING_PONG_WORD } from './pairMessages.js';
import { Walk } from './walk.js';

const SEED = 43;
/** Spins or round trips between clock reads. */
const CLOCK_INTERVAL = 4096;

const data = workerData as PairData;
const barrier = new Int32Array(data.barrier);
const { keys } = generateRequests(data.keys, 'uniform', 0, SEED + data.share.index);
const walk = new Walk(data.memoryBytes, data.keys, keys, data.access, data.share);

/** Spins until it is this thread's turn, then hands the word back. False if `endMs` passes. */
function bounce(endMs: number): boolean {
  for (let spins = 1; (Atomics.load(barrier, PING_PONG_WORD) & 1) !== data.share.index; spins++) {
    if (spins % CLOCK_INTERVAL === 0 && performance.now() > endMs) return false;
  }
  Atomics.add(barrier, PING_PONG_WORD, 1);
  return true;
}

/** Bounces the word until `endMs` and returns the number of round trips. */
function pass(endMs: number): number {
  let trips = 0;
  while (bounce(endMs)) if (++trips % CLOCK_INTERVAL === 0 && performance.now() > endMs) break;
  return trips;
}

/** Returns operations or round trips per second. */
function run(command: PairCommand): number {
  awaitBarrier(barrier, command.startsAt);
  const startMs = performance.now();
  const endMs = startMs + command.measuredMs;
  let operations = 0;
  if (command.kind === 'pass') operations = pass(endMs);
  else while (performance.now() < endMs) operations += walk.batch(command.rounds);
  return (operations * 1000) / (performance.now() - startMs);
}

parentPort?.on('message', (command: PairCommand) => parentPort?.postMessage(run(command)));
