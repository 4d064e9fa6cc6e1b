import type { MessagePort } from 'node:worker_threads';
import type { StoreHandle } from '../store/store.js';

/**
 * An opaque, single-use handle that another thread passes to `attachCache`. Transfer its port: `new
 * Worker(file, { workerData: handle, transferList: [handle.port] })`.
 *
 * The port carries no messages. It closes when its thread exits for any reason, which tells the
 * host to recover that thread's lane.
 */
export interface CacheHandle {
  readonly store: StoreHandle;
  /** The memory of the `LaneTable`. */
  readonly lanes: SharedArrayBuffer;
  /** The id with which the attaching thread claims a lane. */
  readonly holder: number;
  readonly port: MessagePort;
}
