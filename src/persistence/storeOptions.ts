/** The size and the lanes of a node's store, from its settings. */

import { type Config, feedBytes } from '../config/config.js';
import { eventRingBytes } from '../config/processBudget.js';
import { dataLogFolder } from '../config/stateFolder.js';
import type { TierOptions } from '../store/arena.js';
import { discardMemory } from '../store/hugePages.js';
import { Store, type StoreOptions } from '../store/store.js';
import { TIER_MIN_VALUE_BYTES, TIER_VALUES_SHARE } from './format/location.js';

/** One lane for the main thread, one per I/O thread, and one for data log jobs. */
export function laneCount(threads: number, hasDataLog: boolean): number {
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

/** `threads` is the number of I/O threads. */
export function storeOptions(config: Config, threads: number): StoreOptions {
  const hasDataLog = dataLogFolder(config) !== undefined;
  const tier = tierOptions(config);
  // With a tier, the data log's writer thread gets an extra lane after all the others.
  const lanes = laneCount(threads, hasDataLog) + (tier === undefined ? 0 : 1);
  // Without a log or peers only watchers read the feeds, and they get no values.
  const keysOnlyFeeds = !hasDataLog && !config.cluster.gossipEnabled;
  const feeds = {
    feedBytes: feedBytes(config.maxStoredBytes, keysOnlyFeeds),
    feedWindowBytes: feedBytes(config.maxValueBytes, keysOnlyFeeds),
    keysOnlyFeeds,
  };
  // Only DBSIZE in a cluster needs these counts, which cost each insert and removal a CRC.
  const { resp, 'resp-cluster': respCluster } = config.protocolPorts ?? {};
  const countsSlots = config.cluster.gossipEnabled && (resp ?? respCluster) !== undefined;
  const events = { hasEvents: true, eventRingBytes: eventRingBytes(config.budget.limitBytes) };
  return { ...config, lanes, tier, ...feeds, countsSlots, ...events };
}

/**
 * Throws `InputError` unless a node could start with this store. Only the core knows whether the
 * threads and quotas fit, and an empty store takes little memory.
 */
export function checkStoreFits(config: Config, threads: number): void {
  const { arenas } = Store.create(storeOptions(config, threads));
  for (const { handle } of arenas) discardMemory(handle.memory, 0);
}
