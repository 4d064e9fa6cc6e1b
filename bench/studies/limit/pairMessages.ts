/** Messages between `pairs.ts` and its worker threads. */
import type { Access, Share } from './walk.js';

/** A thread's `workerData`. */
export interface PairData {
  readonly memoryBytes: number;
  readonly keys: number;
  readonly access: Access;
  readonly share: Share;
  /** Holds the barrier's arrival count and the ping-pong word. */
  readonly barrier: SharedArrayBuffer;
}

/** Index of the ping-pong word, on a different cache line than the barrier. */
export const PING_PONG_WORD = 32;
/** Size of the shared buffer for both words. */
export const BARRIER_BYTES = 256;

/** Accesses memory for `measuredMs`, starting when the barrier count reaches `startsAt`. */
export interface WalkCommand {
  readonly kind: 'walk';
  readonly startsAt: number;
  readonly measuredMs: number;
  /** Multiplications per operation. */
  readonly rounds: number;
}

/** Bounces a word between the threads for `measuredMs`. Thread 0 starts. */
export interface PassCommand {
  readonly kind: 'pass';
  readonly startsAt: number;
  readonly measuredMs: number;
}

/** A message to a thread, which replies with operations or round trips per second. */
export type PairCommand = WalkCommand | PassCommand;
