import type { StoreLane } from '../store/lane.js';

/** A thread's exclusive claim on one lane of a cache. */
export interface LaneLease {
  readonly lane: StoreLane;
  /** True once the lease is released; the lane must not be used after that. */
  readonly closed: boolean;
  /** Releases the lease permanently. */
  close(): void;
}
