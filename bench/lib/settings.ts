import type { PeerFlags } from './binaries.js';
import type { Defer } from './cleanup.js';

/** Settings of the benchmarks run by `npm run bench`. */
export interface Settings extends PeerFlags {
  /** Directories of other Orlop builds to run next to this one. */
  readonly baseline: readonly string[];
  /** Number of preloaded keys. */
  readonly keys: number;
  /** I/O threads of each server under load. */
  readonly threads: number;
  /** The Node.js binary that runs Orlop under load. Defaults to the one running the benchmark. */
  readonly node?: string;
  /** Orlop's `--listener` under load. */
  readonly listener: string;
  /** The size of the preloaded values; default 100. */
  readonly valueBytes?: number;
  /** Maximum threads in the scale benchmark. */
  readonly scaleThreads: number;
  /** Maximum arenas in the arenas benchmark. */
  readonly arenas: number;
  readonly connections: number;
  /** Rounds per scenario. Systems alternate within a round, and the median is reported. */
  readonly rounds: number;
  /** Measured time per round and scenario. */
  readonly measuredMs: number;
  /** Selects workloads by name, in the benchmarks that have several. */
  readonly only?: RegExp;
  /** Prints human-readable output. */
  readonly print: (text: string) => void;
  /** Its steps run when the current benchmark has ended. */
  readonly defer: Defer;
}

export function isSelected({ only }: Settings, workload: string): boolean {
  return only?.test(workload) ?? true;
}
