/** Messages between the scale benchmark and its worker threads. */
import type { ArenaHandle } from '../../../src/store/arena.js';
import type { Workload } from './workloads.js';

/** A thread's `workerData`. */
export interface ThreadData {
  readonly lane: number;
  readonly keys: number;
  /** The arena that holds all keys. */
  readonly resident: ArenaHandle;
  /** The smaller arena, in which new keys cause evictions. */
  readonly full: ArenaHandle;
  /** One word that counts arrivals at the start barrier over all runs. */
  readonly barrier: SharedArrayBuffer;
}

/** Stores the keys from..to-1 in the resident arena. */
export interface StoreCommand {
  readonly kind: 'store';
  readonly from: number;
  readonly to: number;
}

/** Stores this many new keys in the full arena. */
export interface OverflowCommand {
  readonly kind: 'overflow';
  readonly keys: number;
}

/** Encodes a workload's requests and runs them once as a warm-up. */
export interface PrepareCommand {
  readonly kind: 'prepare';
  readonly workload: Workload;
}

/** Runs for `measuredMs`, starting when the barrier count reaches `startsAt`. */
export interface RunCommand {
  readonly kind: 'run';
  readonly startsAt: number;
  readonly perFrame: number;
  readonly measuredMs: number;
}

/** Reads back the newest keys of the full arena. */
export interface VerifyCommand {
  readonly kind: 'verify';
}

/** A message to a worker thread. */
export type Command = StoreCommand | OverflowCommand | PrepareCommand | RunCommand | VerifyCommand;

/** A thread's result for a run; empty for other commands. */
export interface ThreadResult {
  readonly operations: number;
  readonly seconds: number;
  /** CPU time of the whole process during the run. */
  readonly cpuSeconds: number;
  /** Number of pauses for memory held by other threads. */
  readonly waits: number;
  /** An encoded histogram. The operations of a tick all have its duration as their latency. */
  readonly latencies: string;
}
