/**
 * Creates a node's store: empty, or recovered from the data log if a data directory is configured.
 * A loading server holds the node's port during recovery.
 */

import { ignore } from '../base/ignore.js';
import type { Logger } from '../base/logger.js';
import { systemRuntime } from '../base/runtime.js';
import { bindHost } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import { detectMachine, readBootId } from '../config/machine.js';
import type { DataLog } from '../persistence/dataLog.js';
import { encryptedDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { type Jobs, openJobs } from '../persistence/jobs.js';
import { laneCount, storeOptions } from '../persistence/storeOptions.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { type LoadingServer, openLoadingServer } from '../server/listeners/loadingServer.js';
import { Store } from '../store/store.js';
import { openRaftStorage } from '../strong/openRaftStorage.js';
import type { FileStorage } from '../strong/storage.js';
import { prepareUpgrade } from './versionChecks.js';

export interface DurableStore {
  readonly store: Store;
  readonly dataLog: DataLog | undefined;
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
    const store = createStore(config, storeOptions(config, threads));
    return { store, dataLog: undefined, loadingServer: undefined };
  }
  prepareUpgrade(config, folder, log);
  // Imported lazily, so that a node without a data directory pays nothing for it.
  const { DataLog } = await import('../persistence/dataLog.js');
  const keys = new DataKeys(config.dataKeys ?? []);
  const dataLog = DataLog.open({
    ...systemRuntime,
    folder,
    // Without a boot id, every crash has to count as a power failure.
    bootId: readBootId() ?? Buffer.from(systemRuntime.random.bytes(8)).toString('hex'),
    fsync: config.fsync,
    onDiskFull: config.onDiskFull,
    fileBytes: config.dataFileBytes,
    device: encryptedDevice(keys),
    tierBytes: config.tierBytes,
    logger: log,
  });
  let loadingServer: LoadingServer | undefined;
  let jobs: Jobs | undefined;
  try {
    const raftStorage = openRaftStorage(config, systemRuntime, log);
    const lanes = laneCount(threads, true);
    const options = storeOptions(config, threads);
    const progress = () => dataLog.loadProgress;
    loadingServer = await openLoadingServer(bindHost(config), config.port, progress, tls);
    const loaders = Math.min(lanes - 1, detectMachine().cores);
    jobs = await openJobs(loaders, { secrets: keys.secrets });
    const loaderLanes = Array.from({ length: loaders }, (_, n) => n + 1);
    // Recovers the store from the data log, then starts logging its writes.
    const { store } = await dataLog.recover(() => createStore(config, options), jobs, loaderLanes);
    // A standalone node writes without entries, after which no position would be true.
    if (!config.cluster.gossipEnabled) dataLog.positions.clear();
    await dataLog.start(store, { jobs, lane: lanes - 1, tierLane: options.tier && lanes });
    return { store, dataLog, raftStorage, loadingServer };
  } catch (error) {
    await jobs?.close().catch(ignore);
    await loadingServer?.close().catch(ignore);
    await dataLog.close();
    throw error;
  }
}

function createStore({ cluster }: Config, options: Parameters<typeof Store.create>[0]): Store {
  const store = Store.create(options);
  // A member gets its share of the load at once. A single node stays small while it is empty.
  if (cluster.join.length > 0 || cluster.joinFile || cluster.discovery || cluster.expectsPeers)
    for (const arena of store.arenas) arena.prefaultTable();
  return store;
}
