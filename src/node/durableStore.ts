/**
 * Creates a node's store: empty, or recovered from the data log if a data directory is configured.
 * A loading server holds the node's port during recovery.
 */

import { systemClock } from '../base/clock.js';
import type { Logger } from '../base/logger.js';
import { systemRandom } from '../base/random.js';
import { systemRuntime } from '../base/runtime.js';
import { systemTimers } from '../base/timers.js';
import { openRaftStorage } from '../cluster/strong/openRaftStorage.js';
import type { FileStorage } from '../cluster/strong/storage.js';
import { bindHost } from '../config/bindAddress.js';
import { type Config, feedBytes } from '../config/config.js';
import { detectMachine } from '../config/machine.js';
import type { DataLog } from '../persistence/dataLog.js';
import { encryptedDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { TIER_MIN_VALUE_BYTES, TIER_VALUES_SHARE } from '../persistence/format/location.js';
import { openJobs } from '../persistence/jobs.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { type LoadingServer, openLoadingServer } from '../server/listeners/loadingServer.js';
import type { TierOptions } from '../store/arena.js';
import { Store } from '../store/store.js';

export interface DurableStore {
  readonly store: Store;
  readonly log: DataLog | undefined;
  /** The state of the Raft groups, if there is a data directory. */
  readonly raftStorage?: FileStorage | undefined;
  /** Still holds the port. The node must close it before listening. */
  readonly loadingServer: LoadingServer | undefined;
}

/** One lane for the main thread, one per I/O thread, and one for data log jobs. */
function laneCount(threads: number, hasDataLog: boolean): number {
  return 1 + threads + (hasDataLog ? 1 : 0);
}

/** Approximate memory cost of a stub, including its table entry. */
const STUB_BYTES = 64;
/** The average value size assumed when sizing the table for a tier. */
const TIER_VALUE_BYTES = 1024;

/**
 * Sizes the store for a tier. Stubs may use three fifths of the memory that the table leaves
 * (`STUB_SHARE_PERCENT` in the core), about half of the total; the table is sized for that many.
 */
function tierOptions({ tierBytes, memoryBytes }: Config): TierOptions | undefined {
  if (tierBytes === undefined) return undefined;
  const bytes = tierBytes * TIER_VALUES_SHARE;
  const maxStubs = memoryBytes / 2 / STUB_BYTES;
  const stubs = Math.floor(Math.min(maxStubs, bytes / TIER_VALUE_BYTES));
  return { minValueBytes: TIER_MIN_VALUE_BYTES, bytes, stubs };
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
    const lanes = laneCount(threads, false);
    // Without peers only watchers read the feeds, and they get no values.
    const keysOnlyFeeds = !config.cluster.gossipEnabled;
    const rings = feedBytes(config.maxValueBytes, keysOnlyFeeds);
    const store = Store.create({ ...config, lanes, feedBytes: rings, keysOnlyFeeds });
    return { store, log: undefined, loadingServer: undefined };
  }
  // Imported lazily, so that a node without a data directory pays nothing for it.
  const { DataLog } = await import('../persistence/dataLog.js');
  const keys = new DataKeys(config.dataKeys ?? []);
  const dataLog = DataLog.open({
    folder,
    fsync: config.fsync,
    onDiskFull: config.onDiskFull,
    fileBytes: config.dataFileBytes,
    device: encryptedDevice(keys),
    tierBytes: config.tierBytes,
    clock: systemClock,
    random: systemRandom,
    timers: systemTimers,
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
  const tier = tierOptions(config);
  // With a tier, the data log's writer thread gets an extra lane after all the others.
  const tierLane = tier && lanes;
  const allLanes = tier === undefined ? lanes : lanes + 1;
  const rings = feedBytes(config.maxValueBytes);
  const options = { ...config, lanes: allLanes, tier, feedBytes: rings };
  const loadingServer = await openLoadingServer(
    bindHost(config),
    config.port,
    () => log.loadedShare,
    tls,
  );
  try {
    const { cores } = detectMachine();
    const jobs = await openJobs(Math.min(lanes - 1, cores), { secrets });
    try {
      const loaderLanes = Array.from({ length: Math.min(lanes - 1, cores) }, (_, n) => n + 1);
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
