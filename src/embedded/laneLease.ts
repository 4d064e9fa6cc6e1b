import type { Clock } from '../base/clock.js';
import { LaneTrap, type StoreLane } from '../store/lane.js';
import type { Store } from '../store/store.js';
import type { LaneTable } from './laneTable.js';

/** A thread's exclusive claim on one lane of a cache. */
export abstract class LaneLease {
  readonly store: Store;
  readonly clock: Clock;
  readonly lane: StoreLane;
  /** True once the lease is released; the lane must not be used after that. */
  closed = false;
  /** Shared by all views of the cache, because they use the same lane. */
  isDecoding = false;
  protected readonly table: LaneTable;

  constructor(store: Store, clock: Clock, table: LaneTable, lane: number) {
    this.store = store;
    this.clock = clock;
    this.table = table;
    this.lane = store.openLane(lane);
  }

  /** Recovers and frees the lane of a thread that has gone. */
  protected recover(lane: number): void {
    try {
      this.lane.recoverLane(lane, this.clock.nowMs());
      this.table.free(lane);
    } catch (error) {
      this.fail(error);
    }
  }

  /**
   * A trap in background work has no caller to throw to, so the cache closes and the next call
   * throws `ClosedError`.
   */
  protected fail(error: unknown): void {
    if (!(error instanceof LaneTrap)) throw error;
    this.close();
  }

  /** Releases the lease permanently. */
  abstract close(): void;
}
