/** The body of `GET /cache/backup/source`: whether a cluster backup may rely on a node's keys. */
import type { ReplicationProgress } from '../cluster/replication/replicationProgress.js';
import { topologyDigest } from '../topology/topologyCodec.js';
import type { ClusterView } from '../topology/view.js';

/** The header of a backup that lacks shards of the strong keyspace: their numbers, or `all`. */
export const MISSING_SHARDS_HEADER = 'orlop-missing-shards';

export interface BackupSourceDocument {
  /** The node's name; empty if it is standalone. */
  readonly node: string;
  /** Changes with every start of the node. */
  readonly run: string;
  /** The digest of the node's topology; null if it has none. */
  readonly topology: string | null;
  /** Whether the node encrypts its data log. */
  readonly encrypted: boolean;
  /** Why the node may lack acknowledged writes; null if it counts towards a quorum. */
  readonly problem: string | null;
}

export interface BackupSourceState {
  readonly runId: string;
  readonly isEncrypted: boolean;
  readonly cluster: ClusterView;
  /** Absent on a standalone node. */
  readonly progress?: ReplicationProgress | undefined;
}

function problemOf({ cluster, progress }: BackupSourceState): string | null {
  if (progress === undefined) return null;
  if (cluster.topology === undefined) return 'it has not joined a cluster yet';
  if (cluster.isDemoted) return 'it is demoted';
  return progress.replicaState.isRecovering ? 'it is recovering' : null;
}

export function backupSourceDocument(state: BackupSourceState): BackupSourceDocument {
  const { self, topology } = state.cluster;
  return {
    node: self,
    run: state.runId,
    topology: topology === undefined ? null : topologyDigest(topology),
    encrypted: state.isEncrypted,
    problem: problemOf(state),
  };
}
