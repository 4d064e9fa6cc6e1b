/** Parts of the body of `GET /cache/cluster/status`. Shared by the server and the console. */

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
