/** The lane lease and background work of the thread that created the cache. */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import type { Clock } from '../base/clock.js';
import type { Timers } from '../base/timers.js';
import { ClosedError } from '../protocol/errors.js';
import type { StoreLane } from '../store/lane.js';
import { LaneTrap } from '../store/lane.js';
import type { Store } from '../store/store.js';
import { Sweeper } from '../store/sweeper.js';
import type { CacheHandle } from './handle.js';
import type { LaneLease } from './laneLease.js';
import { LaneTable } from './laneTable.js';

/** The holder id of the creating thread; attached threads get higher ids. */
export const HOST = 1;

/**
 * The creating thread's lease. It also issues handles, recovers the lanes of threads that exit, and
 * runs the sweeper.
 */
export class Host implements LaneLease {
  readonly lane: StoreLane;
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #table: LaneTable;
  readonly #ports = new Map<number, MessagePort>();
  readonly #sweeper: Sweeper;
  #lastHolder = HOST;
  #closed = false;

  constructor(store: Store, clock: Clock, timers: Timers) {
    this.#store = store;
    this.#clock = clock;
    this.#table = LaneTable.create(store.lanes);
    this.lane = store.openLane(this.#table.claim(HOST) ?? 0);
    this.#sweeper = new Sweeper(this.lane, clock, timers, (error) => this.#fail(error));
    this.#sweeper.start();
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Creates a handle for one more thread. */
  createHandle(): CacheHandle {
    if (this.#closed) throw new ClosedError('the cache is closed');
    const { port1, port2 } = new MessageChannel();
    this.#lastHolder++;
    this.#watch(this.#lastHolder, port1);
    return {
      store: this.#store.handle,
      lanes: this.#table.shared,
      holder: this.#lastHolder,
      port: port2,
    };
  }

  #watch(holder: number, port: MessagePort): void {
    this.#ports.set(holder, port);
    port.on('close', () => this.#onDetached(holder));
    port.unref();
  }

  /** Recovers the lane of a thread that exited or closed its cache. */
  #onDetached(holder: number): void {
    this.#ports.delete(holder);
    if (this.#closed) return;
    const lane = this.#table.laneOf(holder);
    if (lane === undefined) return;
    try {
      this.lane.recoverLane(lane, this.#clock.nowMs());
      this.#table.free(lane);
    } catch (error) {
      this.#fail(error);
    }
  }

  /**
   * A trap in background work has no caller to throw to, so the cache closes and the next call
   * throws `ClosedError`.
   */
  #fail(error: unknown): void {
    if (!(error instanceof LaneTrap)) throw error;
    this.close();
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#sweeper.stop();
    for (const port of this.#ports.values()) port.close();
    this.#ports.clear();
  }
}
