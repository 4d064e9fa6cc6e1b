/** The shared dependencies of a master's parts. They all run on the main thread. */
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
  /** Has links of its own, on which no batch waits behind the traffic of the cache. */
  readonly forwarder: Pick<Forwarder, 'request' | 'canReach'>;
  readonly client: Pick<RepairClient, 'storeOf'>;
  readonly sendLocalBatch: SendBatch;
  /** The most bytes that are kept for one follower. */
  readonly limits: { readonly capacity: number };
  /** The result of `clearRequests` for this node. The array is replaced when it changes. */
  readonly clears: () => Uint8Array;
  /** Calls back once all writes so far have become entries. */
  readonly afterCut: (callback: () => void) => void;
  /** Whether a request or a hand-over may be waiting for all followers. */
  readonly isUrgent: () => boolean;
  /** The bytes per second for a new owner. Each master gets a share of `--rebalance-rate`. */
  readonly migrationRate: () => number;
  readonly propose: (change: Change) => void;
}

/** A claim or an author. */
export const randomId = (random: Random): number => 1 + random.below(2 ** 31 - 1);
