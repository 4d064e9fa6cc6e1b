/** The dependencies that the parts of durable replication share. */
import type { Random } from '../../base/random.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Change } from '../../topology/change.js';
import type { SendBatch } from '../repair/batches.js';
import type { RepairClient } from '../repair/repairClient.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { PartitionLogs } from './partitionLogs.js';

/** The dependencies of an `EntryStream` and its followers, on whichever thread they run. */
export interface StreamContext extends Omit<NodeContext, 'log' | 'sendLocal'> {
  readonly logs: PartitionLogs;
  /** Sends to the other owners over separate links, so that no batch waits behind the cache's. */
  readonly forwarder: Pick<Forwarder, 'request' | 'canReach'>;
  /** `capacity` is the most bytes of entries that the master queues for one follower. */
  readonly limits: { readonly capacity: number };
  /** This node's latest clears, from `clearRequests`. */
  readonly clears: () => Uint8Array;
  /** Whether a request or a hand-over may be waiting for all followers, not just for a quorum. */
  readonly isUrgent: () => boolean;
}

/** The dependencies of `Master`, `CatchUp` and `Takeover`, which run only on the main thread. */
export interface DurableContext extends StreamContext, NodeContext {
  readonly pipeline: Pick<Pipeline, 'applyBatch' | 'whenLogged'>;
  /** The number of this node's arenas. */
  readonly arenas: number;
  readonly client: Pick<RepairClient, 'storeOf'>;
  readonly sendLocalBatch: SendBatch;
  /** Calls back after the next cut, when all writes so far have been turned into entries. */
  readonly afterCut: (callback: () => void) => void;
  /** The bytes per second for a new owner. Each master gets a share of `--rebalance-rate`. */
  readonly migrationRate: () => number;
  readonly propose: (change: Change) => void;
}

/** A positive 31-bit number, which identifies a claim or the author of a position. */
export const randomId = (random: Random): number => 1 + random.below(2 ** 31 - 1);
