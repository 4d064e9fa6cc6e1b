/** Reasons why a node is not ready to serve or to accept a restore, for operators. */
import {
  isReceiving,
  NO_MAJORITY_REASON,
  RECEIVING_REASON,
} from '../cluster/replication/completeness.js';
import type { ClockState } from '../cluster/shared/clockState.js';
import type { ReplicationProgress } from '../cluster/shared/replicationProgress.js';
import { FAILED, HUNG, type WalState } from '../persistence/wal/walState.js';
import { DRAINING, SERVING, type SharedState } from '../pipeline/sharedState.js';
import { STATUS, statusOf } from '../protocol/status.js';
import type { ClusterView } from '../topology/view.js';

export interface NotReadyReason {
  readonly code:
    | 'SHUTTING_DOWN'
    | 'THREAD_STUCK'
    | 'STARTING'
    | 'RESTARTING'
    | 'DISK_FAILED'
    | 'CLOCK_SKEW'
    | 'NO_MAJORITY'
    | 'RECOVERING';
  readonly message: string;
}

/** Every thread has its own view of these. */
export interface ReadinessSources {
  readonly sharedState: Pick<
    SharedState,
    'state' | 'waitReason' | 'isRaftCatchingUp' | 'stuckThreads' | 'areAllThreadsUnavailable'
  >;
  readonly cluster: ClusterView;
  /** Absent on a standalone node. */
  readonly progress?: ReplicationProgress | undefined;
  /** The data log, if persistence is on. */
  readonly log: { readonly walState: Pick<WalState, 'status'> } | undefined;
}

/** The message of `STARTING` unless the node can say what it waits for. */
export const STARTING_MESSAGE = 'the node is not ready yet';
const RAFT_CATCHING_UP_REASON = 'this node does not vote in all its Raft groups yet';

/** Why this node should be restarted, for `/livez`; undefined if it is live. */
export function notLiveReason({
  stuckThreads,
}: Pick<SharedState, 'stuckThreads'>): NotReadyReason | undefined {
  if (stuckThreads === 0) return undefined;
  return { code: 'THREAD_STUCK', message: 'an I/O thread is stuck' };
}

/**
 * Why this node should get no traffic; undefined if it is ready. `/readyz`, gRPC health, Consul and
 * systemd only translate this. A caller may exclude the one condition that it tolerates.
 */
export function notReadyReason(
  { sharedState, cluster, progress, log }: ReadinessSources,
  excluded?: 'NO_MAJORITY',
): NotReadyReason | undefined {
  const { state } = sharedState;
  if (state === DRAINING) return statusReason('SHUTTING_DOWN');
  const notLive = notLiveReason(sharedState);
  if (notLive !== undefined) return notLive;
  if (state !== SERVING) {
    const waitReason = cluster.topology === undefined ? sharedState.waitReason : '';
    return { code: 'STARTING', message: waitReason || STARTING_MESSAGE };
  }
  if (sharedState.areAllThreadsUnavailable)
    return { code: 'RESTARTING', message: 'all I/O threads are restarting' };
  const logStatus = log?.walState.status;
  if (logStatus === FAILED || logStatus === HUNG) return statusReason('DISK_FAILED');
  if (progress?.clocks.isSkewExceeded)
    return { code: 'CLOCK_SKEW', message: clockSkewMessage(progress.clocks) };
  const lacksLinks = cluster.isMajority((id) => cluster.isUnreachable(id));
  if ((cluster.isInMinority || lacksLinks) && excluded !== 'NO_MAJORITY')
    return { code: 'NO_MAJORITY', message: NO_MAJORITY_REASON };
  const raftReason = sharedState.isRaftCatchingUp ? RAFT_CATCHING_UP_REASON : undefined;
  const message = recoveryReason(progress, cluster) ?? raftReason;
  return message === undefined ? undefined : { code: 'RECOVERING', message };
}

function statusReason(code: 'SHUTTING_DOWN' | 'DISK_FAILED'): NotReadyReason {
  return { code, message: statusOf(STATUS[code])?.message ?? code };
}

/** Describes a clock skew above the limit. */
function clockSkewMessage({ skewMs, maxSkewMs }: ClockState): string {
  const direction = skewMs > 0 ? 'ahead of' : 'behind';
  const offset = `${Math.abs(skewMs)} ms ${direction} the median of its peers`;
  return `the clock is ${offset}, which exceeds max-skew (${maxSkewMs} ms); writes are rejected`;
}

/** Why this node must reject merges, if it must. */
export function mergeRejectionReason(
  progress: ReplicationProgress | undefined,
  cluster: ClusterView,
): string | undefined {
  // Standalone node.
  if (progress === undefined) return undefined;
  if (cluster.topology === undefined) return 'this node has not joined a cluster yet';
  return progress.clocks.isSkewExceeded ? clockSkewMessage(progress.clocks) : undefined;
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
  if (cluster.awaitsRoles) return 'this node is demoted until it has caught up';
  if (progress === undefined) return undefined;
  if (progress.replicaState.mayBeInOtherCluster) return 'this node may belong to another cluster';
  if (cluster.topology !== undefined && cluster.selfIndex < 0)
    return 'this node has been removed from its cluster';
  if (isReceiving(cluster)) return RECEIVING_REASON;
  if (progress.durable.isStarting && !cluster.isDemoted && !cluster.isInMinority)
    return 'the durable databases take no writes yet';
  const { isRecovering, awaitsFirstRepair, isStarting } = progress.replicaState;
  if (!isRecovering && !awaitsFirstRepair) return undefined;
  const owners = cluster.topology?.target.members.filter(({ weight }) => weight > 0) ?? [];
  // A peer that gossip has not found yet may also have more data.
  const mayHaveMore = (id: string): boolean => {
    const isIncomplete = isRecovering
      ? progress.peers.isRecovering(id)
      : progress.peers.isCatchingUp(id);
    return isStarting || (cluster.isAlive(id) && !isIncomplete);
  };
  const waitsForPeer = owners.some(({ id }) => id !== cluster.self && mayHaveMore(id));
  const isIsolated = isRecovering && cluster.isInMinority;
  return waitsForPeer || isIsolated
    ? 'this node may be missing writes that other replicas have'
    : undefined;
}
