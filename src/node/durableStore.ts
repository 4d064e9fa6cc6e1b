/**
 * Creates a node's store: empty, or recovered from the data log if the node has one.
 * A loading server holds the node's port during recovery.
 */

import { ignore } from '../base/ignore.js';
import type { Logger } from '../base/logger.js';
import { systemRuntime } from '../base/runtime.js';
import { bindHost } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import { detectMachine, readBootId } from '../config/machine.js';
import { dataLogFolder } from '../config/stateFolder.js';
import type { DataLog } from '../persistence/dataLog.js';
import { encryptedDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { type FolderLock, lockFolder } from '../persistence/disk/lock.js';
import { type Jobs, openJobs } from '../persistence/jobs.js';
import { laneCount, storeOptions } from '../persistence/storeOptions.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { type LoadingServer, openLoadingServer } from '../server/listeners/loadingServer.js';
import { sizeArenas } from '../store/sizing.js';
import { Store, type StoreOptions } from '../store/store.js';
import { openRaftStorage } from '../strong/openRaftStorage.js';
import type { FileStorage } from '../strong/storage.js';
import { readLoggedDatabases, saveLoggedDatabases } from './stateFolder.js';
import { prepareUpgrade } from './versionChecks.js';

export interface DurableStore {
  readonly store: Store;
  readonly dataLog: DataLog | undefined;
  /** The state of the Raft groups, if the node has saved state. */
  readonly raftStorage?: FileStorage | undefined;
  /** Of a state folder without a data log, which would lock it. */
  readonly folderLock?: FolderLock | undefined;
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
  const { stateFolder } = config;
  if (stateFolder) log.info({ folder: stateFolder.path }, 'using the state folder');
  const folder = dataLogFolder(config);
  if (folder === undefined) {
    const store = createStore(config, storeOptions(config, threads));
    const saved = stateFolder && openWithoutLog(stateFolder.path, config, log);
    return { store, dataLog: undefined, loadingServer: undefined, ...saved };
  }
  const databases = stateFolder && {
    before: readLoggedDatabases(folder),
    now: stateFolder.loggedDatabases,
  };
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
    databases,
    logger: log,
  });
  let loadingServer: LoadingServer | undefined;
  let jobs: Jobs | undefined;
  try {
    const raftStorage = openRaftStorage(folder, config, systemRuntime, log);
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
    // Only now, because the log has just begun with the positions that `before` allows.
    if (databases && databases.now !== databases.before) saveLoggedDatabases(folder, databases.now);
    return { store, dataLog, raftStorage, loadingServer };
  } catch (error) {
    await jobs?.close().catch(ignore);
    await loadingServer?.close().catch(ignore);
    await dataLog.close();
    throw error;
  }
}

function openWithoutLog(folder: string, config: Config, log: Logger) {
  const folderLock = lockFolder(folder);
  try {
    return { folderLock, raftStorage: openRaftStorage(folder, config, systemRuntime, log) };
  } catch (error) {
    folderLock.release();
    throw error;
  }
}

/**
 * Reserves addresses for growing to the memory limit, and arenas for returning to the configured
 * size. A system that counts addresses as memory gets a store that can only shrink.
 */
function createGrowableStore({ budget, configured }: Config, options: StoreOptions): Store {
  const memoryBytes = Math.max(options.memoryBytes, configured?.memoryBytes ?? 0);
  const arenas = sizeArenas({ ...options, memoryBytes }).length;
  const maxMemoryBytes =
    process.platform === 'win32' ? 0 : Math.max(memoryBytes, budget.limitBytes);
  try {
    return Store.create({ ...options, arenas, maxMemoryBytes });
  } catch (error) {
    if (error instanceof RangeError) return Store.create(options);
    throw error;
  }
}

function createStore(config: Config, options: StoreOptions): Store {
  const { cluster } = config;
  const store = createGrowableStore(config, options);
  // A member gets its share of the load at once. A single node stays small while it is empty.
  if (cluster.join.length > 0 || cluster.joinFile || cluster.discovery || cluster.expectsPeers)
    for (const arena of store.arenas) arena.prefaultTable();
  return store;
}
