/** The fields that the console reads from the admin API; see docs/api/rest.md. */
import type {
  StatusRemote as Remote,
  StatusShard as Shard,
  StatusNode,
} from '../../protocol/clusterDocuments.js';

export type { Remote, Shard, StatusNode };

export const STATUS_PATH = '/cache/cluster/status';
export const NODES_PATH = '/cache/cluster/nodes';

export interface Status {
  readonly nodes: readonly StatusNode[];
  readonly replication: {
    readonly copies: number;
    readonly strategy: string;
  };
  readonly shards: readonly Shard[];
  readonly remotes?: readonly Remote[];
  readonly health: { readonly overall: string; readonly issues: readonly string[] };
}

export interface Members {
  readonly topology?: { readonly version: number; readonly migrating: boolean };
}

export interface Range {
  readonly id: number;
  /** The first key, in hex. */
  readonly from: string;
  readonly bytes?: number;
  readonly requests_per_second?: number;
}

export interface Migration {
  readonly total: number;
  readonly done: number;
  readonly stuck: number;
  readonly bytes: number;
  readonly items: number;
}

export interface Partitioning {
  readonly topology_version: number;
  readonly partitions: number;
  readonly copies: number;
  readonly distribution: Readonly<Record<string, number>>;
  /** `to` is inclusive. */
  readonly owners: readonly { from: number; to: number; owners: readonly string[] }[];
  readonly ranges?: readonly Range[];
  readonly migrating: boolean;
  readonly migration?: Migration;
  readonly rebalance: { readonly rate: number };
}
