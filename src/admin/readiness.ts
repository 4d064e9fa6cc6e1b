/** Reasons why a cluster node is not ready to serve or to accept a restore, for operators. */
import { isReceiving, RECEIVING_REASON } from '../cluster/replication/completeness.js';
import type { ReplicationProgress } from '../cluster/replication/replicationProgress.js';
import type { ClusterView } from '../topology/view.js';

export const RAFT_CATCHING_UP_REASON = 'this node does not vote in all its Raft groups yet';

/** Describes a clock skew above the limit. */
export function clockSkewMessage({ skewMs, maxSkewMs }: ReplicationProgress): string {
  const direction = skewMs > 0 ? 'ahead of' : 'behind';
  const offset = `${Math.abs(skewMs)} ms ${direction} the median of its peers`;
  return `the clock is ${offset}, which exceeds max-skew (${maxSkewMs} ms); writes are rejected`;
}

/**
 * Why this node must reject merges, if it must. A merge is not forwarded to the key's primary, and
 * writes that only a demoted node has are rolled back when it rejoins.
 */
export function mergeRejectionReason(
  progress: ReplicationProgress | undefined,
  cluster: ClusterView,
): string | undefined {
  // Standalone node.
  if (progress === undefined) return undefined;
  if (cluster.topology === undefined) return 'this node has not joined a cluster yet';
  if (progress.isSkewExceeded) return clockSkewMessage(progress);
  const mayBeDemoted = cluster.isDemoted || (cluster.hasPrimaries && cluster.isInMinority);
  return mayBeDemoted
    ? 'this node may no longer be a primary; merge into an in-sync node'
    : undefined;
}

/**
 * Why this node still depends on its peers' data, if it does; a rolling restart must wait for that.
 * If all reachable owners are recovering too, the node counts as ready, since one of them has to
 * serve.
 */
export function recoveryReason(
  progress: ReplicationProgress | undefined,
  cluster: ClusterView,
): string | undefined {
  if (cluster.isRejoining) return 'this node is demoted until it has caught up';
  if (progress === undefined) return undefined;
  if (cluster.topology !== undefined && cluster.selfIndex < 0)
    return 'this node has been removed from its cluster';
  if (isReceiving(cluster)) return RECEIVING_REASON;
  const { isRecovering, isRejoining, isStarting } = progress.replicaState;
  if (!isRecovering && (cluster.hasPrimaries || !isRejoining)) return undefined;
  const owners = cluster.topology?.target.members.filter(({ weight }) => weight > 0) ?? [];
  // A peer that gossip has not found yet may also have more data.
  const mayHaveMore = (id: string): boolean => {
    const isIncomplete = isRecovering
      ? progress.isPeerRecovering(id)
      : progress.isPeerCatchingUp(id);
    return isStarting || (cluster.isAlive(id) && !isIncomplete);
  };
  const waitsForPeer = owners.some(({ id }) => id !== cluster.self && mayHaveMore(id));
  const isIsolated = isRecovering && cluster.isInMinority;
  return waitsForPeer || isIsolated
    ? 'this node may be missing writes that other replicas have'
    : undefined;
}
