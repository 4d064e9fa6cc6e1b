import type { PeerFlags } from '../lib/binaries.js';

export interface MemorySettings {
  /** Paths of the servers to compare with. */
  readonly peers: PeerFlags;
  /** Memory per node or arena, in MiB. */
  readonly memoryMb: number;
  /** For `member`: its rounds, and another built checkout to alternate with. */
  readonly rounds?: number | undefined;
  readonly baseline?: string | undefined;
  /** Prints to stdout, or to stderr with `--json`. */
  readonly print: (text: string) => void;
}
