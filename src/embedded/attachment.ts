/** The lane lease of a thread that attaches to an existing cache. */
import type { MessagePort } from 'node:worker_threads';
import type { Clock } from '../base/clock.js';
import { ClosedError, InvalidArgumentError } from '../protocol/errors.js';
import type { Store } from '../store/store.js';
import type { CacheHandle } from './handle.js';
import { HOST } from './host.js';
import { LaneLease } from './laneLease.js';
import { LaneTable } from './laneTable.js';

/** Ports already used in this thread. Closing a port releases one lane, so each is single-use. */
const usedPorts = new WeakSet<MessagePort>();

function claim(table: LaneTable, handle: CacheHandle): number {
  if (usedPorts.has(handle.port)) {
    throw new InvalidArgumentError(
      'the handle has already been used: call cache.handle() once per attachCache',
    );
  }
  const lane = table.claim(handle.holder);
  if (lane === undefined) {
    throw new ClosedError(
      `all ${table.lanes} thread slots of the cache are in use: create it with a larger ` +
        'maxThreads',
    );
  }
  usedPorts.add(handle.port);
  return lane;
}

/** An attached thread's lease on a lane. */
export class Attachment extends LaneLease {
  readonly #port: MessagePort;

  constructor(handle: CacheHandle, store: Store, clock: Clock) {
    const table = new LaneTable(handle.lanes);
    super(store, clock, table, claim(table, handle));
    this.#port = handle.port;
    this.#port.on('close', () => this.#onHostClosed(handle.holder));
    this.#port.unref();
  }

  /** The host exited or closed its cache. The first attached thread to notice recovers its lane. */
  #onHostClosed(holder: number): void {
    if (this.closed) return;
    const lane = this.table.laneOf(HOST);
    if (lane !== undefined && this.table.transfer(lane, HOST, holder)) this.recover(lane);
  }

  /** The host sees the port close and recovers the lane. */
  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.#port.close();
  }
}
