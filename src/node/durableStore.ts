/**
 * The store of a node: empty, or with what a log brought back and will keep. While a log is loaded
 * the node is not there yet, and a loading server answers in its place.
 */

import { systemClock } from '../base/clock.js';
import type { Log } from '../base/logger.js';
import { systemRandom } from '../base/random.js';
import { systemTimers } from '../base/timers.js';
import { type Config, feedBytes } from '../config/config.js';
import { hostOf } from '../config/host.js';
import { thisMachine } from '../config/machine.js';
import { DataLog } from '../persistence/dataLog.js';
import { DataKeys } from '../persistence/disk/dataKeys.js';
import { encryptedDevice } from '../persistence/disk/device.js';
import { TIER_LEAST_BYTES, TIER_VALUES_SHARE } from '../persistence/format/place.js';
import { openJobs } from '../persistence/jobs.js';
import { type LoadingServer, openLoadingServer } from '../server/listeners/loadingServer.js';
import type { TierOptions } from '../store/arena.js';
import { Store } from '../store/store.js';

/** A store, and the log that it is written to. */
export interface DurableStore {
  readonly store: Store;
  readonly log: DataLog | undefined;
  /** Who answers where the node is to listen, until it closes this and listens itself. */
  readonly loadingServer: LoadingServer | undefined;
}

/** Lanes of a store for a node with so many I/O threads: with a log one more, for its jobs. */
function lanesFor(threads: number, logged: boolean): number {
  return 1 + threads + (logged ? 1 : 0);
}

/** What an item costs in memory whose value only the disk has, about, with its entry, in bytes. */
const STUB_BYTES = 64;
/** The table is made for a tier of values of this length. */
const TIER_VALUE_BYTES = 1024;

/**
 * What the store has to know of a tier. Stubs may take three fifths of what the table leaves of
 * the memory (`STUB_SHARE_PERCENT` in the core), about half of it; the table is made for those.
 */
function tierOf({ tierBytes, memoryBytes }: Config): TierOptions | undefined {
  if (tierBytes === undefined) return undefined;
  const bytes = tierBytes * TIER_VALUES_SHARE;
  const most = memoryBytes / 2 / STUB_BYTES;
  const stubs = Math.floor(Math.min(most, bytes / TIER_VALUE_BYTES));
  return { leastBytes: TIER_LEAST_BYTES, bytes, stubs };
}

/** Makes the store for a node with `threads` I/O threads. Throws `InputError`. */
export async function makeStore(config: Config, threads: number, log: Log): Promise<DurableStore> {
  const folder = config.dataDir;
  if (folder === undefined) {
    const feeds = config.cluster.gossips ? feedBytes(config.maxValueBytes) : 0;
    const lanes = lanesFor(threads, false);
    const store = Store.create({ ...config, lanes, feedBytes: feeds });
    return { store, log: undefined, loadingServer: undefined };
  }
  const keys = new DataKeys(config.dataKeys ?? []);
  const dataLog = DataLog.open({
    folder,
    fsync: config.fsync,
    fileBytes: config.dataFileBytes,
    device: encryptedDevice(keys),
    tierBytes: config.tierBytes,
    clock: systemClock,
    random: systemRandom,
    timers: systemTimers,
    news: log,
  });
  try {
    return await load(config, threads, dataLog, keys);
  } catch (error) {
    await dataLog.close();
    throw error;
  }
}

/** Loads the log, and has the store written to it from then on. */
async function load(
  config: Config,
  threads: number,
  log: DataLog,
  { secrets }: DataKeys,
): Promise<DurableStore> {
  const lanes = lanesFor(threads, true);
  const tier = tierOf(config);
  // Behind the lanes of the threads that serve, one for the thread of the log.
  const tierLane = tier && lanes;
  const allLanes = tier === undefined ? lanes : lanes + 1;
  const rings = feedBytes(config.maxValueBytes);
  const options = { ...config, lanes: allLanes, tier, feedBytes: rings };
  const loadingServer = await openLoadingServer(hostOf(config), config.port, () => log.share);
  try {
    const { cores } = thisMachine();
    const jobs = await openJobs(Math.min(lanes - 1, cores), { secrets });
    try {
      const free = Array.from({ length: Math.min(lanes - 1, cores) }, (_, n) => n + 1);
      const { store } = await log.recover(() => Store.create(options), jobs, free);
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
