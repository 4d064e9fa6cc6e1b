import type { StoreHandle } from '../store/store.js';

/**
 * An opaque handle that any number of threads can pass to `attachCache`. It survives structured
 * cloning, so it can be a part of `workerData` or of a message.
 */
export interface CacheHandle {
  readonly store: StoreHandle;
  /** The memory of the `LaneTable`. */
  readonly lanes: SharedArrayBuffer;
  /** The cache's default TTL. */
  readonly ttlMs?: number | undefined;
}
