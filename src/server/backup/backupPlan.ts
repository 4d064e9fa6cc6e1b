/** Decides what a backup reads, and refuses one that would lack keys, before any byte is sent. */
import { ALL_DATABASES } from '../../base/databases.js';
import { localBatchSender } from '../../cluster/repair/batches.js';
import { incompleteReason } from '../../cluster/replication/completeness.js';
import type { ReplicationProgress } from '../../cluster/shared/replicationProgress.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Store } from '../../store/store.js';
import type { ClusterView } from '../../topology/view.js';
import type { BackupContents } from './backup.js';
import { ClusterItems } from './clusterItems.js';
import { PointInTimeReader } from './pointInTimeReader.js';
import { type SourceDeps, selectSources } from './sourceNodes.js';
import { findUnavailableShards, type ShardSelection } from './strongShards.js';

const ONLY_THIS_NODE = 'to back up only this node, use --node (?scope=node over HTTP)';

type ReaderDeps = ConstructorParameters<typeof PointInTimeReader>[0];

export interface PlanDeps
  extends Omit<ReaderDeps, 'self' | 'selection'>,
    Pick<SourceDeps, 'clock' | 'timers'> {
  readonly pipeline: Pipeline;
  readonly store: Pick<Store, 'durableDatabases'>;
  readonly cluster: ClusterView;
  /** Source of the clock skew and recovery state. Absent on a standalone node. */
  readonly progress?: ReplicationProgress | undefined;
  /** Absent on a standalone node. */
  readonly forwarder?: SourceDeps['forwarder'] | undefined;
}

export interface BackupPlan extends BackupContents {
  /** The owners that are not read. The backup is complete without them. */
  readonly skippedNodes: readonly string[];
}

export interface PlanRefusal {
  readonly reason: string;
  /** What a client can do about it. It continues the sentence of `reason`. */
  readonly advice: string;
}

export function describeSkipped({ count, skipped }: ShardSelection): string {
  return skipped.length === count ? 'all' : skipped.join(', ');
}

/** The way to the other nodes; undefined if this node is the whole cluster. */
export function peersOf(deps: PlanDeps): SourceDeps | undefined {
  const { cluster: view, progress, forwarder, clock, timers, pipeline } = deps;
  const isAlone = view.topology !== undefined && view.peerIds.length === 0;
  if (!progress || !forwarder || isAlone) return undefined;
  const callLocal = pipeline.callLocal.bind(pipeline);
  const sendLocalBatch = localBatchSender(pipeline.callLocalFrame.bind(pipeline));
  return { view, progress, forwarder, clock, timers, callLocal, sendLocalBatch };
}

export async function planBackup(
  deps: PlanDeps,
  scope: 'cluster' | 'node',
  mayLackKeys = false,
): Promise<BackupPlan | PlanRefusal> {
  const { pipeline, progress, cluster, store } = deps;
  const peers = scope === 'node' ? undefined : peersOf(deps);
  const gap = peers || mayLackKeys ? undefined : incompleteReason(progress, cluster);
  if (gap !== undefined) {
    const advice = ': use another node, or accept that with --incomplete (?incomplete over HTTP)';
    return { reason: `${gap}, so its backup may lack keys`, advice };
  }
  // Without a topology, either all shards are available or none is.
  const count = cluster.topology?.shards?.length ?? 1;
  const [selection, skipped] = await Promise.all([
    peers && selectSources(peers),
    findUnavailableShards(pipeline, count),
  ]);
  if (typeof selection === 'string') return { reason: selection, advice: `; ${ONLY_THIS_NODE}` };
  const databases = cluster.durable | (peers ? 0 : store.durableDatabases);
  const durable = new PointInTimeReader({ ...deps, self: cluster.self, selection }, databases);
  if (durable.missing.size > 0) {
    const reason = `masters of durable databases are unusable (${[...durable.missing].join(', ')})`;
    return { reason, advice: `: wait for their successors; ${ONLY_THIS_NODE}` };
  }
  const shards = { count, skipped };
  if (skipped.length > 0 && !mayLackKeys) {
    const reason = `shards of the strong keyspace have no leader (${describeSkipped(shards)})`;
    const advice = ': back up everything else with --incomplete (?incomplete over HTTP)';
    return { reason, advice };
  }
  const others = ALL_DATABASES & ~databases;
  const clusterItems = peers && selection && new ClusterItems(peers, selection, others).batches();
  return { clusterItems, durable, shards, skippedNodes: selection?.skipped ?? [] };
}
