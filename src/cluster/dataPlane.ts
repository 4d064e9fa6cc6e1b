/**
 * The parts of a node that keep its keys the same as those of the other owners: replication,
 * repair, the cleanup after a migration, durable databases and remote clusters. This class builds
 * them, tells them of each topology in order, and runs their housekeeping on each tick.
 */

import { ignore } from '../base/ignore.js';
import type { Config } from '../config/config.js';
import type { DataLog } from '../persistence/dataLog.js';
import { encryptedDevice, systemDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { failFastDevice, writeBehindDevice } from '../persistence/disk/writeBehind.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import type { StoreLane } from '../store/lane.js';
import type { Topology } from '../topology/topology.js';
import { DurableReplication, type DurableReplicationDeps } from './durable/durableReplication.js';
import { withRoutedMerges } from './durable/routedMerges.js';
import { stampFile } from './durable/stampFile.js';
import { STATE_FILE_NAME } from './metadata/stateFile.js';
import { Cleanup } from './rebalance/cleanup.js';
import type { RemoteClusters, ReplicationParts } from './remote/remoteClusters.js';
import { RepairScheduler, type RepairSchedulerDeps } from './repair/antiEntropy.js';
import { type CallLocalFrame, localBatchSender, type SendBatch } from './repair/batches.js';
import { checkpointFile } from './repair/checkpointFile.js';
import { clearBaselineFile } from './repair/clearBaselineFile.js';
import type { ClusterClear, ClusterClearDeps } from './repair/clusterClear.js';
import { Doubts, type DoubtsDeps, doubtFile } from './repair/doubt.js';
import { ReadNotifier } from './repair/readNotifier.js';
import { lastContactFile } from './repair/rejoin/lastContactFile.js';
import { shutdownMarkerFile } from './repair/rejoin/shutdownMarker.js';
import { ClockMonitor } from './replication/clockMonitor.js';
import { ClusterClock } from './replication/clusterClock.js';
import type { HintBuffer } from './replication/hints/hintBuffer.js';
import { HINT_LIMITS, HintStore } from './replication/hints/hintedHandoff.js';
import type { HintLocation } from './replication/hints/hintFile.js';
import { LostWrites, type LostWritesDeps, lossTimesFile } from './replication/lostWrites.js';
import type { NodeContext } from './replication/nodeContext.js';
import { Replicator, type ReplicatorDeps } from './replication/replicator.js';
import type { Forwarder } from './transport/forwarder.js';

/** A node with a state folder is the same member after a restart, but has lost its cache. */
function replicationFilesIn(folder: NonNullable<Config['stateFolder']>): ReplicationFiles {
  const { path, loggedDatabases } = folder;
  const hasRunBefore = systemDevice.list(path).includes(STATE_FILE_NAME);
  const shutdownMarker = { acksBeforeSync: true, load: () => hasRunBefore, save: ignore };
  if (loggedDatabases === 0) return { shutdownMarker };
  return {
    shutdownMarker,
    clearBaseline: clearBaselineFile(systemDevice, path),
    stamps: stampFile(writeBehindDevice(systemDevice), path),
  };
}

/** The files of the data directory that keep the state of these parts, if the node has one. */
export function replicationFilesOf(config: Config): ReplicationFiles {
  const { dataDir, stateFolder, dataKeys = [], fsync } = config;
  if (stateFolder !== undefined) return replicationFilesIn(stateFolder);
  if (dataDir === undefined) return {};
  return {
    hints: { device: writeBehindDevice(encryptedDevice(new DataKeys(dataKeys))), folder: dataDir },
    clearBaseline: clearBaselineFile(systemDevice, dataDir),
    checkpointStore: checkpointFile(writeBehindDevice(systemDevice), dataDir),
    doubtStore: doubtFile(writeBehindDevice(systemDevice), dataDir),
    lossTimes: lossTimesFile(failFastDevice(systemDevice), dataDir),
    lastContact: lastContactFile(writeBehindDevice(systemDevice), dataDir),
    stamps: stampFile(writeBehindDevice(systemDevice), dataDir),
    shutdownMarker: shutdownMarkerFile(failFastDevice(systemDevice), dataDir, fsync !== 'always'),
  };
}

/** Each is absent without a data directory. */
export interface ReplicationFiles
  extends Pick<ClusterClearDeps, 'clearBaseline'>,
    Pick<RepairSchedulerDeps, 'checkpointStore' | 'lastContact' | 'shutdownMarker'>,
    Pick<DoubtsDeps, 'doubtStore'>,
    Pick<LostWritesDeps, 'lossTimes'>,
    Pick<DurableReplicationDeps, 'stamps'> {
  readonly hints?: HintLocation | undefined;
}

export interface DataPlaneDeps
  extends ReplicationFiles,
    Pick<
      ReplicatorDeps,
      keyof NodeContext | 'store' | 'credentials' | 'makeLink' | 'limits' | 'beforeRelease'
    >,
    Pick<RepairSchedulerDeps, 'links' | 'isEmpty' | 'failureTimeoutMs' | 'scanSignals'>,
    Pick<
      DurableReplicationDeps,
      'rpc' | 'positions' | 'propose' | 'migrationRate' | 'topologyVersion' | 'hasUnsavedTopology'
    > {
  readonly clusterClear: ClusterClear;
  readonly dataLog?:
    | Pick<DataLog, 'hasDroppedClears' | 'walState' | 'hasSkippedRecords'>
    | undefined;
  /** The lane, the pipeline and the forwarder are the main thread's. */
  readonly lane: StoreLane;
  readonly pipeline: Pipeline;
  readonly forwarder: Forwarder;
  readonly callLocalFrame: CallLocalFrame;
  /** The hints' share of the process budget. */
  readonly hintMemoryBytes: () => number;
  /** Absent without remote clusters. */
  readonly createRemotes?: ((parts: ReplicationParts) => RemoteClusters) | undefined;
  readonly onHousekeeping: () => void;
}

export class DataPlane {
  readonly clusterClear: ClusterClear;
  readonly clocks: ClockMonitor;
  readonly doubts: Doubts;
  readonly remotes: RemoteClusters | undefined;
  readonly repairs: RepairScheduler;
  /** Drops keys that this node no longer owns. */
  readonly cleanup: Cleanup;
  readonly notifier: ReadNotifier;
  readonly replicator: Replicator;
  /** Undefined while the cluster has never had a durable database. */
  durable: DurableReplication | undefined;
  readonly #deps: DataPlaneDeps & { readonly sendLocalBatch: SendBatch };
  readonly #clusterClock: ClusterClock;
  readonly #unsubscribe: () => void;
  #topologyWithoutDurable: Topology | undefined;

  constructor(options: DataPlaneDeps) {
    const deps = { ...options, sendLocalBatch: localBatchSender(options.callLocalFrame) };
    this.#deps = deps;
    const { store, view } = deps;
    this.clusterClear = deps.clusterClear;
    this.#clusterClock = new ClusterClock(deps);
    this.clocks = new ClockMonitor({
      ...deps,
      repairAll: () => this.repairs.scheduleAll(),
      onPoll: (offsetsMs) => this.#clusterClock.observe(offsetsMs),
    });
    this.doubts = new Doubts(deps);
    this.remotes = deps.createRemotes?.({
      ...deps,
      doubts: this.doubts,
      sendLocalBatch: localBatchSender(withRoutedMerges(view, deps.pipeline, deps.callLocalFrame)),
      clocks: this.clocks,
    });
    if (this.remotes !== undefined) store.expectRemoteWrites();
    const limits = {
      ...HINT_LIMITS,
      get memoryBytes() {
        return deps.hintMemoryBytes();
      },
    };
    const hintStore = new HintStore({ ...deps, limits, location: deps.hints });
    const lostWrites = new LostWrites(deps);
    this.repairs = this.#createRepairs(hintStore.hints, lostWrites);
    const { client } = this.repairs;
    this.cleanup = new Cleanup({
      ...deps,
      client,
      beforePass: () => this.durable?.voidUnownedPositions() ?? true,
    });
    this.notifier = new ReadNotifier({
      ...deps,
      isConnected: (id) => !this.replicator.isStopped && client.isConnected(id),
      senderTo: (id) => client.storeOf(id).sendBatch,
    });
    const notices = store.arenas.flatMap((arena) => arena.openNoticeBuffers());
    this.replicator = new Replicator({
      ...deps,
      hintStore,
      lostWrites,
      clocks: this.clocks,
      repairs: this.repairs,
      remotes: this.remotes,
      durable: () => this.durable,
      onTick: (nowMs) => this.notifier.tick(nowMs, notices, this.remotes?.clusters),
      needsTicks: () => this.notifier.isBusy || this.repairs.unlisted.isOverdue,
      onHousekeeping: (nowMs) => this.#runHousekeeping(nowMs),
    });
    this.#unsubscribe = view.onTopology(() => this.#onTopology());
    this.#onTopology();
  }

  #createRepairs(hints: HintBuffer, lostWrites: LostWrites): RepairScheduler {
    const deps = this.#deps;
    const { store, view, links, clusterClear, isEmpty } = deps;
    return new RepairScheduler({
      ...deps,
      connected: (id) =>
        links.isBroken(view.self, id) ? undefined : this.replicator.connected(id),
      hints,
      lostWrites,
      doubts: this.doubts,
      clearVersions: () => clusterClear.versions,
      hasLocalClears: () => clusterClear.hasLocalClears,
      isReadOnly: () => store.isRejectingWrites,
      changeCount: () => deps.lane.changeCount() + store.stats().itemsRemoved,
      walState: deps.dataLog?.walState,
      hasKeptKeys: !isEmpty && (!deps.dataLog?.hasSkippedRecords || store.hasEvicted),
    });
  }

  #onTopology(): void {
    const { topology, peerIds, durable } = this.#deps.view;
    this.replicator.onTopology();
    if (topology !== undefined) {
      this.clusterClear.onTopology(topology.cluster, this.replicator.isPublishing);
      this.#clusterClock.setDatabases(peerIds.length > 0 ? durable : 0);
    }
    this.#updateDurable();
    this.repairs.setPeers(new Set(peerIds));
  }

  #runHousekeeping(nowMs: number): void {
    this.repairs.tick(nowMs);
    this.#deps.onHousekeeping();
    this.cleanup.tick(nowMs);
    this.remotes?.tick(nowMs);
  }

  #updateDurable(): void {
    const deps = this.#deps;
    this.durable?.onTopology();
    if (this.durable !== undefined || deps.view.topology === undefined) return;
    const earlierTopology = this.#topologyWithoutDurable;
    if (deps.view.durable === 0) {
      this.#topologyWithoutDurable = deps.view.topology;
      // The writes from now on make no entries, so no position from an earlier run stays true.
      deps.positions.clear();
      return;
    }
    this.durable = new DurableReplication({
      ...deps,
      earlierTopology,
      client: this.repairs.client,
    });
  }

  /** Call after `stop`, once all writes are on disk and no more can arrive. */
  onCleanShutdown(): void {
    this.repairs.onCleanShutdown();
    this.replicator.onCleanShutdown();
  }

  stop(): void {
    this.#unsubscribe();
    this.#clusterClock.stop();
    this.durable?.stop();
    this.repairs.stop();
    this.cleanup.stop();
    this.clusterClear.stop();
    this.remotes?.stop();
    this.replicator.stop();
  }
}
