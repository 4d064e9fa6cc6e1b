/** Connects the scheduler of backups to a node's main thread, its peers and the target. */
import { BackupScheduler, type PeerReports } from '../admin/backupScheduler.js';
import { fetchNodeStats } from '../admin/peerStats.js';
import type { Logger } from '../base/logger.js';
import { systemRuntime } from '../base/runtime.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { parseBackupLocation } from '../config/backupLocation.js';
import type { BackupConfig } from '../config/config.js';
import { BackupSeries } from '../persistence/backup/backupSeries.js';
import { FolderStorage } from '../persistence/backup/folderStorage.js';
import type { BackupStorage } from '../persistence/backup/storage.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { streamBackup } from '../server/backup/backupStream.js';
import type { ServerThread } from '../server/serverThread.js';

export interface ScheduledBackupsDeps {
  readonly clusterName: string;
  readonly thread: ServerThread;
  /** Absent on a standalone node. */
  readonly cluster: ClusterNode | undefined;
  readonly log: Logger;
  readonly hadData: boolean;
}

async function openStorage(target: string, signal: AbortSignal): Promise<BackupStorage> {
  const location = parseBackupLocation(target);
  if (typeof location === 'string') return FolderStorage.open(location, signal);
  const { S3Storage } = await import('../persistence/backup/s3Storage.js');
  return new S3Storage(location, signal);
}

async function fetchPeers(cluster: ClusterNode | undefined): Promise<PeerReports> {
  if (cluster === undefined) return { reports: new Map(), silent: 0 };
  const ids = cluster.view.livePeerIds;
  const stats = await fetchNodeStats(cluster, ids);
  // A node that has lost its state, or is in another cluster, takes no backup of this one.
  const reports = [...stats].flatMap(([id, { backups, cluster: clusterId }]) =>
    backups && clusterId === cluster.view.topology?.cluster ? [[id, backups] as const] : [],
  );
  return { reports: new Map(reports), silent: ids.length - stats.size };
}

export function scheduleBackups(config: BackupConfig, deps: ScheduledBackupsDeps): BackupScheduler {
  const { clusterName, thread, cluster, log, hadData } = deps;
  const { view, pipeline, store, progress, forwarder, handleAdmin, clock } = thread;
  const keys = new DataKeys(thread.log?.secrets ?? []);
  const parts = { pipeline, store, progress, forwarder, handleAdmin, keys, cluster: view };
  const openSeries = async (signal: AbortSignal): Promise<BackupSeries> => {
    const storage = await openStorage(config.target, signal);
    return new BackupSeries({ storage, cluster: clusterName, keys, log });
  };
  return new BackupScheduler(config, {
    ...systemRuntime,
    log,
    hadData,
    self: () => (cluster === undefined || view.isMember ? view.self : undefined),
    fetchPeers: () => fetchPeers(cluster),
    findNewest: async (signal) => (await openSeries(signal)).newest(clock.nowMs()),
    take: async (keep, signal) => {
      const series = await openSeries(signal);
      return series.add(clock.nowMs(), streamBackup({ ...systemRuntime, ...parts }, signal), keep);
    },
  });
}
