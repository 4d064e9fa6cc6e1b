/**
 * The dependencies that `Master`, `Follower`, `CatchUp` and `Takeover` share. All of those run on
 * the main thread.
 */
import type { Random } from '../../base/random.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Change } from '../../topology/change.js';
import type { SendBatch } from '../repair/batches.js';
import type { RepairClient } from '../repair/repairClient.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { PartitionLogs } from './partitionLogs.js';

export interface DurableContext extends NodeContext {
  readonly pipeline: Pick<Pipeline, 'applyBatch' | 'whenLogged'>;
  readonly logs: PartitionLogs;
  /** The number of this node's arenas. */
  readonly arenas: number;
  /** Sends to the other owners over separate links, so that no batch waits behind the cache's. */
  readonly forwarder: Pick<Forwarder, 'request' | 'canReach'>;
  readonly client: Pick<RepairClient, 'storeOf'>;
  readonly sendLocalBatch: SendBatch;
  /** `capacity` is the most bytes of entries that the master queues for one follower. */
  readonly limits: { readonly capacity: number };
  /**
   * This node's latest clears, from `clearRequests`. It returns the same array until they change,
   * so a caller can tell by identity whether it has sent them already.
   */
  readonly clears: () => Uint8Array;
  /** Calls back after the next cut, when all writes so far have been turned into entries. */
  readonly afterCut: (callback: () => void) => void;
  /** Whether a request or a hand-over may be waiting for all followers, not just for a quorum. */
  readonly isUrgent: () => boolean;
  /** The bytes per second for a new owner. Each master gets a share of `--rebalance-rate`. */
  readonly migrationRate: () => number;
  readonly propose: (change: Change) => void;
}

/** A positive 31-bit number, which identifies a claim or the author of a position. */
export const randomId = (random: Random): number => 1 + random.below(2 ** 31 - 1);
