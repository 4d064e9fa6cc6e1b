/**
 * Whether a node's keys can stand for its share of the cluster's data. Whatever lists or copies all
 * of them must ask, because it cannot tell a missing key from one that does not exist.
 */
import { isOwnerIn } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { ReplicaState } from '../shared/replicaState.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';

export type ReplicaStates = Pick<ReplicationProgress, 'replicaState' | 'isReadOnly'>;

export const NO_MAJORITY_REASON = 'this node cannot reach a majority of the members';
export const RECEIVING_REASON = 'this node is still receiving its partitions';

/** During a migration, the previous owners hold the partitions. */
function holdsPartitions({ topology, self }: ClusterView): boolean {
  return isOwnerIn(topology?.previous ?? topology?.target, self);
}

/** Whether this node has become an owner, and holds no partition until the migration commits. */
export function isReceiving(view: ClusterView): boolean {
  return isOwnerIn(view.topology?.target, view.self) && !holdsPartitions(view);
}

/** Whether this node has yet to repair the writes that it lost, or missed while it was down. */
export function isBehind(state: ReplicaState): boolean {
  return state.isRecovering || state.awaitsFirstRepair;
}

/** Whether this node is read-only, while other owners may be taking the writes for its keys. */
function isBypassed(states: ReplicaStates, view: ClusterView): boolean {
  if (!states.replicaState.isReadOnly) return false;
  const { copies = 0, members = [] } = view.placement ?? {};
  const writable = members.filter(({ id }) => !states.isReadOnly(id, view.self));
  return copies > 1 && writable.some(({ id, weight }) => weight > 0 && view.isAlive(id));
}

/** Why this node may lack writes to the partitions that it holds, if it may. */
export function missingWritesReason(states: ReplicaStates, view: ClusterView): string | undefined {
  if (view.topology === undefined) return 'this node has not joined a cluster yet';
  if (view.isInMinority) return NO_MAJORITY_REASON;
  if (isBypassed(states, view)) return 'the disk of this node is full or has failed';
  return isBehind(states.replicaState) ? 'this node is recovering' : undefined;
}

/** Why this node's keys may be incomplete, if they may be. A standalone node has no `states`. */
export function incompleteReason(
  states: ReplicaStates | undefined,
  view: ClusterView,
): string | undefined {
  if (states === undefined) return undefined;
  const reason = missingWritesReason(states, view);
  if (reason !== undefined) return reason;
  if (view.memberOf(view.self) === undefined) return 'this node is not a member of its cluster';
  if (!view.countsCopyOf(view.self)) return 'this node is demoted until it has caught up';
  if (isReceiving(view)) return RECEIVING_REASON;
  return holdsPartitions(view) ? undefined : 'this node is a standby and owns no keys';
}
