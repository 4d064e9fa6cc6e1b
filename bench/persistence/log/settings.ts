import type { Binary } from '../../lib/binaries.js';

/** Settings of the data log benchmark. */
export interface LogSettings {
  /** The available Redis and Valkey binaries. */
  readonly peers: readonly Binary[];
  /** A directory on the disk under test. Temporary data directories are created in it. */
  readonly dir: string;
  /** Number of keys in the throughput parts. */
  readonly keys: number;
  /** Number of records to recover. */
  readonly records: number;
  /** Number of writes in the write amplification part. */
  readonly writes: number;
  readonly threads: number;
  readonly rounds: number;
  readonly measuredMs: number;
  /** Minimum fsync latency of the simulated slow disk in the `always` part. */
  readonly syncMs: number;
  /** Extra flags for Orlop nodes with a data log, such as an encryption key file. */
  readonly flags: readonly string[];
  /** Prints human-readable output. */
  readonly print: (text: string) => void;
}
