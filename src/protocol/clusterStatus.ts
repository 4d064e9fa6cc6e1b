/** Parts of the body of `GET /cache/cluster/status`. Only types, for the server and the console. */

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
