/** The lane lease of a thread that attaches to an existing cache. */
import type { MessagePort } from 'node:worker_threads';
import type { Clock } from '../base/clock.js';
import { ClosedError, InvalidArgumentError } from '../protocol/errors.js';
import type { StoreLane } from '../store/lane.js';
import { LaneTrap } from '../store/lane.js';
import type { Store } from '../store/store.js';
import type { CacheHandle } from './handle.js';
import { HOST } from './host.js';
import type { LaneLease } from './laneLease.js';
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
export class Attachment implements LaneLease {
  readonly lane: StoreLane;
  readonly #clock: Clock;
  readonly #table: LaneTable;
  readonly #holder: number;
  readonly #port: MessagePort;
  #closed = false;

  constructor(handle: CacheHandle, store: Store, clock: Clock) {
    this.#clock = clock;
    this.#table = new LaneTable(handle.lanes);
    this.#holder = handle.holder;
    this.#port = handle.port;
    this.lane = store.openLane(claim(this.#table, handle));
    this.#port.on('close', () => this.#onHostClosed());
    this.#port.unref();
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** The host exited or closed its cache. The first attached thread to notice recovers its lane. */
  #onHostClosed(): void {
    if (this.#closed) return;
    const lane = this.#table.laneOf(HOST);
    if (lane === undefined || !this.#table.transfer(lane, HOST, this.#holder)) return;
    try {
      this.lane.recoverLane(lane, this.#clock.nowMs());
      this.#table.free(lane);
    } catch (error) {
      if (!(error instanceof LaneTrap)) throw error;
      this.close();
    }
  }

  /** The host sees the port close and recovers the lane. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#port.close();
  }
}
