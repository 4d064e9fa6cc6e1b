/** The lane lease and background work of the thread that created the cache. */
import type { Clock } from '../base/clock.js';
import type { Timers } from '../base/timers.js';
import type { StoreLane } from '../store/lane.js';
import type { StoreHandle } from '../store/store.js';
import { Sweeper } from '../store/sweeper.js';
import type { CacheHandle } from './handle.js';
import { discardIfUnused, LaneLease } from './laneLease.js';
import { LaneTable } from './laneTable.js';

/** The interval at which the host looks for threads that have exited, in milliseconds. */
const PROBE_MS = 1000;
/** It grows to this while the host only waits for the other threads to go. */
const MAX_PROBE_MS = 60_000;

/** The creating thread's lease. It also runs the sweeper, and closes the cache to new threads. */
export class Host extends LaneLease {
  readonly #timers: Timers;
  #sweeper: Sweeper | undefined;
  #nextProbeMs = 0;
  #isShared = false;
  /** A copy of a handle may be on its way to a thread, so only `close` invalidates it. */
  #keepsHandlesValid = false;

  constructor(store: StoreHandle, clock: Clock, timers: Timers) {
    const lanes = LaneTable.create(store.arenas[0]?.geometry.lanes ?? 0).words.buffer;
    super({ store, lanes }, clock);
    this.#timers = timers;
    const onFailure = (error: unknown): void => this.fail(error);
    const lane = this.settle() as StoreLane;
    this.#sweeper = new Sweeper(lane, clock, timers, onFailure, () => this.#prepareSweep());
    this.#sweeper.start();
  }

  share(): CacheHandle {
    this.#isShared = true;
    return this.handle;
  }

  #prepareSweep(): StoreLane | undefined {
    const lane = this.settle();
    const nowMs = this.clock.monotonicMs();
    if (lane !== undefined && nowMs >= this.#nextProbeMs) {
      this.#nextProbeMs = nowMs + PROBE_MS;
      this.recoverExited();
    }
    return lane;
  }

  /** The sweeper goes on for as long as other threads use the cache. */
  override drop(): void {
    if (this.isClosed) return;
    this.#keepsHandlesValid = this.#isShared;
    const closeIfAlone = (): boolean => {
      this.table.releaseExited();
      if (this.table.countOwned() <= 1) this.close();
      return this.isClosed;
    };
    if (!closeIfAlone()) this.#retry(closeIfAlone);
  }

  protected override onRelease(): void {
    this.#sweeper?.stop();
    this.#sweeper = undefined;
    if (!this.#keepsHandlesValid) this.table.close();
  }

  /** A thread that exits without `close` cannot free the memory. */
  protected override onStillUsed(handle: CacheHandle): void {
    if (this.table.isClosed) this.#retry(() => discardIfUnused(handle));
  }

  #retry(attempt: () => boolean, delayMs = PROBE_MS): void {
    const task = (): void => {
      if (!attempt()) this.#retry(attempt, Math.min(2 * delayMs, MAX_PROBE_MS));
    };
    this.#timers.after(delayMs, task).unref();
  }
}
