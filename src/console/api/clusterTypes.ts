/** The fields that the console reads from the admin API; see docs/guides/http.md. */

export const STATUS_PATH = '/cache/cluster/status';
export const NODES_PATH = '/cache/cluster/nodes';

export interface StatusNode {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  readonly status: string;
  readonly role: string;
  readonly zone?: string | null;
  readonly weight?: number | null;
  readonly memory_usage: number | null;
  readonly keys: number | null;
  /** In seconds. */
  readonly uptime: number | null;
}

export interface Shard {
  readonly shard: number;
  readonly leader: string | null;
  readonly term: number | null;
  readonly voters: readonly string[];
  readonly learners: readonly string[];
  readonly keys: number | null;
  readonly bytes: number | null;
  readonly quota_bytes: number | null;
}

export interface Status {
  readonly nodes: readonly StatusNode[];
  readonly replication: {
    readonly copies: number;
    readonly strategy: string;
  };
  readonly shards: readonly Shard[];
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
