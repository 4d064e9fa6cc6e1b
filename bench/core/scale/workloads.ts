/** The workloads of the scale benchmark. */
import type { KeyDistribution } from '../../lib/requestSequence.js';

/** A request mix and key distribution. */
export interface Workload {
  readonly name: string;
  readonly distribution: KeyDistribution;
  /** Fraction of SETs, 0 to 1. */
  readonly setShare: number;
  /** The SETs insert new keys into a full arena. */
  readonly fresh: boolean;
}

/** In execution order. Overwrites come first, so that reads see the memory layout after churn. */
export const WORKLOADS: readonly Workload[] = [
  { name: 'SET uniform', distribution: 'uniform', setShare: 1, fresh: false },
  { name: 'GET uniform', distribution: 'uniform', setShare: 0, fresh: false },
  { name: '90/10 uniform', distribution: 'uniform', setShare: 0.1, fresh: false },
  { name: 'SET zipf', distribution: 'zipf', setShare: 1, fresh: false },
  { name: 'GET zipf', distribution: 'zipf', setShare: 0, fresh: false },
  { name: '90/10 zipf', distribution: 'zipf', setShare: 0.1, fresh: false },
  { name: 'SET new, evicting', distribution: 'uniform', setShare: 1, fresh: true },
];

/** Requests per frame. */
export const FRAME_SIZES = [64, 16, 1] as const;
