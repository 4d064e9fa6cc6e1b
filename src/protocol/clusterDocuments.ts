/**
 * The documents of the cluster admin API, for the server, the command line and the console.
 * `responseSchemas.test-d.ts` compares the OpenAPI schemas with them.
 */

/** One entry of `nodes`. */
export interface StatusNode {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  /** `HOST:PORT` for clients, if the member advertises a separate one. */
  readonly client_address?: string;
  /** The gossip state, or `unknown` for a member that gossip has never seen. */
  readonly status: string;
  /** `owner`, `standby` (weight 0), `joining`, `leaving`, or `none` for a former member. */
  readonly role: string;
  /** The failure domain. */
  readonly zone: string;
  /** The weight in the topology; 0 for a node that is not an owner. */
  readonly weight: number;
  /** Bytes in use; null if the node did not respond. */
  readonly memory_usage: number | null;
  readonly keys: number | null;
  /** In seconds. */
  readonly uptime: number | null;
}

/** One entry of `shards` in the status. All but `shard` are null or empty if no node knows it. */
export interface StatusShard {
  readonly shard: number;
  readonly leader: string | null;
  readonly term: number | null;
  readonly commit_index: number | null;
  readonly voters: readonly string[];
  readonly learners: readonly string[];
  readonly keys: number | null;
  readonly bytes: number | null;
  readonly quota_bytes: number | null;
}

/** The states of replication with a remote cluster, from best to worst; see the regions guide. */
export const REMOTE_STATES = [
  'replicating',
  'resyncing',
  'degraded',
  'disconnected',
  'separated',
  'key_rejected',
  'incompatible',
] as const;
export type RemoteState = (typeof REMOTE_STATES)[number];

/** One entry of `remotes` in the status. */
export interface StatusRemote {
  readonly name: string;
  /** The worst state on any local node. */
  readonly state: RemoteState;
  /** The members of the remote cluster; 0 until its topology is known. */
  readonly nodes: number;
  /** The fewest of them that a local node is connected to. */
  readonly connected_nodes: number;
  /** Writes that are queued for the remote cluster, summed over the local nodes. */
  readonly lag_records: number;
  /** The age of the oldest write that has not been delivered. */
  readonly lag_seconds: number;
}

/** The summary of the ranges, under range partitioning. */
export interface SplittingDocument {
  readonly limits: { readonly bytes: number; readonly requests_per_second: number };
  readonly ranges: number;
  readonly largest_bytes: number;
  readonly hottest_requests_per_second: number;
  /** Splits made by this node since it started, by reason. */
  readonly splits: { readonly size: number; readonly load: number };
}

/** `GET /cache/cluster/status` */
export interface StatusDocument {
  readonly cluster_name: string;
  readonly nodes: readonly StatusNode[];
  readonly partitioning: {
    readonly algorithm: string;
    /** Each node's percentage of all partition replicas, by id. */
    readonly distribution: Readonly<Record<string, number>>;
    /** Present under range partitioning. */
    readonly splitting?: SplittingDocument;
  };
  readonly replication: {
    /** The configured replication factor. */
    readonly factor: number;
    /** The effective number of replicas, limited by the number of owners. */
    readonly copies: number;
    /** The replication strategy; see docs/guides/cluster.md. */
    readonly strategy: string;
    readonly consistency: string;
    readonly sync_status: string;
  };
  /** The shards of the strong keyspace. */
  readonly shards: readonly StatusShard[];
  /** Absent without remote clusters. Their state does not affect `health`. */
  readonly remotes?: readonly StatusRemote[];
  readonly health: { readonly overall: string; readonly issues: readonly string[] };
}

/** `GET /cache/cluster/nodes`: the members as one node sees them. */
export interface MembersDocument {
  readonly cluster: string;
  readonly self: string;
  readonly nodes: readonly {
    readonly id: string;
    readonly boot_id: string;
    readonly host: string;
    readonly port: number;
    readonly gossip_port: number;
    readonly zone: string;
    readonly weight: number;
    readonly version: string;
    readonly incarnation: number;
    readonly state: string;
    readonly suspected_by?: string;
    readonly state_age_ms: number;
  }[];
  readonly seeds: readonly {
    readonly address: string;
    readonly id: string | undefined;
    readonly endpoints: readonly string[];
    readonly self: boolean;
  }[];
  /** Absent until the node has joined a cluster. */
  readonly topology: TopologySummary | undefined;
}

export interface TopologySummary {
  readonly cluster: string;
  readonly version: number;
  readonly replicas: number;
  readonly members: readonly { readonly id: string; readonly weight: number }[];
  readonly migrating: boolean;
}

/** Consecutive partitions with the same owners; `to` is inclusive. */
export interface OwnerRun {
  readonly from: number;
  readonly to: number;
  /** Member ids in preference order. */
  readonly owners: readonly string[];
}

/** A range with its estimated load, if that is known. */
export interface RangeDocument {
  readonly id: number;
  /** The first key, in hex. */
  readonly from: string;
  readonly bytes: number | undefined;
  readonly requests_per_second: number | undefined;
}

export interface RebalanceDocument {
  /** The rate limit of migrations, in bytes per second. */
  readonly rate: number;
  /** How far a node may exceed its fair share, in percent. */
  readonly threshold: number;
}

type Counts<Name extends string> = Readonly<Record<Name, number>>;

/** `GET /cache/partitioning` */
export interface PartitioningDocument {
  readonly algorithm: string;
  readonly topology_version: number;
  readonly epoch: number;
  readonly migrating: boolean;
  readonly partitions: number;
  readonly copies: number;
  /** Each node's percentage of all partition replicas, by id. */
  readonly distribution: Readonly<Record<string, number>>;
  readonly ranges?: readonly RangeDocument[];
  readonly owners: readonly OwnerRun[];
  readonly splitting: SplittingDocument | undefined;
  readonly migration: Counts<'total' | 'done' | 'stuck' | 'bytes' | 'items'> | undefined;
  readonly rebalance: RebalanceDocument;
}

/** The replication to one peer. */
export interface PeerDocument {
  readonly id: string;
  readonly connected: boolean;
  readonly lag: Counts<'records' | 'seconds'>;
  readonly hints: Counts<'count' | 'bytes'>;
  readonly last_repair:
    | (Counts<'seconds_ago' | 'slots' | 'repaired'> & { readonly complete: boolean })
    | undefined;
}

/** `GET /cache/replication` */
export interface ReplicationDocument {
  readonly factor: number;
  readonly copies: number;
  readonly strategy: string;
  readonly epoch: number;
  readonly demoted: readonly string[];
  readonly consistency: string;
  readonly recovering: boolean;
  readonly peers: readonly PeerDocument[];
  readonly repairs: Counts<
    'runs' | 'equal' | 'slots' | 'keys' | 'items' | 'item_bytes' | 'digest_bytes'
  >;
  readonly cleanup: Counts<'dropped' | 'handed_over' | 'kept'>;
}

/** The response to a change that a majority has accepted. */
export interface CommittedChange {
  readonly topology_version: number;
  readonly migrating: boolean;
  readonly message?: string;
  /** After a recovery: the shards that need a reset. */
  readonly lost_shards?: readonly number[];
  /** The shards that were reset. */
  readonly shards?: readonly number[];
}

/** The response to a change that the cluster is still working on. */
export interface PendingChange {
  readonly message: string;
}

/** `POST /cache/cluster/rebalance`: weights were restored, none differed, or settings were set. */
export type RebalanceResponse =
  | CommittedChange
  | { readonly topology_version: number; readonly changes: 0 }
  | (RebalanceDocument & { readonly unconfirmed: readonly string[] });
