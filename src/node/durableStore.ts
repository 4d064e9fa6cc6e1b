/**
 * Creates a node's store: empty, or recovered from the data log if a data directory is configured.
 * A loading server holds the node's port during recovery.
 */

import type { Logger } from '../base/logger.js';
import { systemRuntime } from '../base/runtime.js';
import { openRaftStorage } from '../cluster/strong/openRaftStorage.js';
import type { FileStorage } from '../cluster/strong/storage.js';
import { bindHost } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import { detectMachine } from '../config/machine.js';
import type { DataLog } from '../persistence/dataLog.js';
import { encryptedDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { openJobs } from '../persistence/jobs.js';
import { laneCount, storeOptions } from '../persistence/storeOptions.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { type LoadingServer, openLoadingServer } from '../server/listeners/loadingServer.js';
import { Store } from '../store/store.js';

export interface DurableStore {
  readonly store: Store;
  readonly log: DataLog | undefined;
  /** The state of the Raft groups, if there is a data directory. */
  readonly raftStorage?: FileStorage | undefined;
  /** Still holds the port. The node must close it before listening. */
  readonly loadingServer: LoadingServer | undefined;
}

/** `threads` is the number of I/O threads. Throws `InputError`. */
export async function openStore(
  config: Config,
  threads: number,
  log: Logger,
  tls?: TlsCredentials,
): Promise<DurableStore> {
  const folder = config.dataDir;
  if (folder === undefined) {
    const store = Store.create(storeOptions(config, threads));
    return { store, log: undefined, loadingServer: undefined };
  }
  // Imported lazily, so that a node without a data directory pays nothing for it.
  const { DataLog } = await import('../persistence/dataLog.js');
  const keys = new DataKeys(config.dataKeys ?? []);
  const dataLog = DataLog.open({
    ...systemRuntime,
    folder,
    fsync: config.fsync,
    onDiskFull: config.onDiskFull,
    fileBytes: config.dataFileBytes,
    device: encryptedDevice(keys),
    tierBytes: config.tierBytes,
    logger: log,
  });
  try {
    const raftStorage = openRaftStorage(config, systemRuntime, log);
    return { ...(await load(config, threads, dataLog, keys, tls)), raftStorage };
  } catch (error) {
    await dataLog.close();
    throw error;
  }
}

/** Recovers the store from the data log, then starts logging its writes. */
async function load(
  config: Config,
  threads: number,
  log: DataLog,
  { secrets }: DataKeys,
  tls: TlsCredentials | undefined,
): Promise<DurableStore> {
  const lanes = laneCount(threads, true);
  const options = storeOptions(config, threads);
  const tierLane = options.tier && lanes;
  const loadingServer = await openLoadingServer(
    bindHost(config),
    config.port,
    () => log.loadedShare,
    tls,
  );
  try {
    const loaders = Math.min(lanes - 1, detectMachine().cores);
    const jobs = await openJobs(loaders, { secrets });
    try {
      const loaderLanes = Array.from({ length: loaders }, (_, n) => n + 1);
      const { store } = await log.recover(() => Store.create(options), jobs, loaderLanes);
      await log.start(store, { jobs, lane: lanes - 1, tierLane });
      return { store, log, loadingServer };
    } catch (error) {
      await jobs.close();
      throw error;
    }
  } catch (error) {
    await loadingServer.close();
    throw error;
  }
}
