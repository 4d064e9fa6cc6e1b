/** The server side of the repair protocol (`repairMessage.ts`). It keeps no state for a peer. */
import type { ClearVersions } from '../../base/databases.js';
import type { Store } from '../../store/store.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { Forgetting } from './forgetting.js';
import type { HashTreeCache } from './hashTreeCache.js';
import type { RepairKind, RepairRequest, RepairResponse } from './repairMessage.js';
import type { UnlistedCopies } from './unlistedCopies.js';

export interface RepairHandlerDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  readonly store: Pick<Store, 'stats' | 'takeCheckpoint' | 'hasEvictedEarly' | 'watermarks'>;
  readonly trees: HashTreeCache;
  /** Called when a peer asks this node to repair from it. */
  readonly onRepairRequested: (peer: string) => void;
  /** Called when a peer asks for the tree of a periodic repair. */
  readonly onPeriodicRepair: () => void;
  /** The Unix time in milliseconds up to which this node knows of all deletions. */
  readonly deletionHorizonMs: () => number;
  readonly forgetting: Pick<Forgetting, 'report'>;
  readonly unlisted: Pick<UnlistedCopies, 'onNotice' | 'isOverdue'>;
  /** The latest clears that this node knows. */
  readonly clearVersions: () => ClearVersions;
  /** A number that changes when the store gains or loses an item, or is cleared. */
  readonly changeCount: () => number;
}

export function handleRepairRequest(
  deps: RepairHandlerDeps,
  from: string,
  request: RepairRequest,
): RepairResponse<RepairKind> {
  if (request.kind === 'deletionHorizon') return Math.floor(deps.deletionHorizonMs());
  if (request.kind === 'clearVersion') return deps.clearVersions();
  if (request.kind === 'losses') return deps.forgetting.report(from, request.sinceMs);
  if (request.kind === 'doubt') return deps.unlisted.onNotice(from, request);
  if (request.kind === 'watermarks')
    return deps.store.hasEvictedEarly(deps.clock.nowMs()) ? deps.store.watermarks : [];
  if (request.kind === 'repair') {
    deps.onRepairRequested(from);
    return {};
  }
  const { cluster, version } = deps.view.topology ?? {};
  const { replicaState, runId } = deps.progress;
  if (request.cluster !== cluster || request.topologyVersion !== version) return 'rejected';
  if (replicaState.isGraceExceeded || deps.unlisted.isOverdue) return 'rejected';
  if (request.kind === 'keyCount') return Math.max(0, deps.store.stats().items);
  if (request.kind === 'status') {
    return {
      run: runId,
      checkpoint: deps.store.takeCheckpoint(deps.clock.nowMs()),
      knownCheckpoint: undefined,
      changeCount: deps.changeCount() >>> 0,
      isRecovering: replicaState.isRecovering,
    };
  }
  if (request.isPeriodic) deps.onPeriodicRepair();
  const tree = deps.trees.get(request.cutoffMs, request.isPeriodic);
  if (tree === undefined) return 'pending';
  if (request.kind === 'leaves') return request.groups.map((group) => tree.leavesOf(group));
  return { checkpoint: tree.checkpoint, sums: tree.groupSums(request.mask) };
}
