/** The lane lease and background work of the thread that created the cache. */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import type { Clock } from '../base/clock.js';
import type { Timers } from '../base/timers.js';
import { ClosedError } from '../protocol/errors.js';
import type { Store } from '../store/store.js';
import { Sweeper } from '../store/sweeper.js';
import type { CacheHandle } from './handle.js';
import { LaneLease } from './laneLease.js';
import { LaneTable } from './laneTable.js';

/** The holder id of the creating thread; attached threads get higher ids. */
export const HOST = 1;

/**
 * The creating thread's lease. It also issues handles, recovers the lanes of threads that exit, and
 * runs the sweeper.
 */
export class Host extends LaneLease {
  readonly #ports = new Map<number, MessagePort>();
  readonly #sweeper: Sweeper;
  #lastHolder = HOST;

  constructor(store: Store, clock: Clock, timers: Timers) {
    const table = LaneTable.create(store.lanes);
    super(store, clock, table, table.claim(HOST) ?? 0);
    this.#sweeper = new Sweeper(this.lane, clock, timers, (error) => this.fail(error));
    this.#sweeper.start();
  }

  /** Creates a handle for one more thread. */
  createHandle(): CacheHandle {
    if (this.closed) throw new ClosedError('the cache is closed');
    const { port1, port2 } = new MessageChannel();
    const holder = ++this.#lastHolder;
    this.#ports.set(holder, port1);
    port1.on('close', () => this.#onDetached(holder));
    port1.unref();
    return { store: this.store.handle, lanes: this.table.shared, holder, port: port2 };
  }

  /** Recovers the lane of a thread that exited or closed its cache. */
  #onDetached(holder: number): void {
    this.#ports.delete(holder);
    if (this.closed) return;
    const lane = this.table.laneOf(holder);
    if (lane !== undefined) this.recover(lane);
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.#sweeper.stop();
    for (const port of this.#ports.values()) port.close();
    this.#ports.clear();
  }
}
