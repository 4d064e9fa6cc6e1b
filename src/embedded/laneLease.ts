/**
 * A thread's exclusive claim on one lane of a cache.
 *
 * A call can stop at the start of any function and in any loop, also inside the core, while its
 * thread lives on. That is treated like the death of the thread: the lane is recovered, and all
 * objects that the call may have changed are replaced. The interruption is noticed in three ways:
 *
 * - After a stack overflow, `leave` abandons the lane, which any thread can then recover.
 * - A timeout of `node:vm` runs no `catch` or `finally`, so the next call has to notice it.
 * - A microtask does the same, for a thread that makes no further call.
 *
 * Recovery can be interrupted too, and is then repeated. No code of the application may run between
 * `enter` and `leave`, because a nested call would look like the one after an interruption.
 */
import type { Clock } from '../base/clock.js';
import { coalesce, microtasks } from '../base/coalesce.js';
import { pause } from '../base/futex.js';
import { BusyError, ClosedError, InternalError, OrlopError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import { discardMemory } from '../store/hugePages.js';
import { Lane, LaneTrap, type StoreLane } from '../store/lane.js';
import { Store } from '../store/store.js';
import { webAssembly } from '../store/wasm.js';
import { DirectPath } from './directPath.js';
import type { CacheHandle } from './handle.js';
import { ABANDONED, LaneTable } from './laneTable.js';
import { SyncExecutor } from './syncExecutor.js';

/** How long to sleep while waiting for other threads, in milliseconds. */
const SLEEP_MS = 1;
/** The sleeps after which a call gives up waiting for the recovery of its lane. */
const RECOVERY_SLEEPS = 1000;
/** A waiting call asks whether other threads have exited after these sleeps, and then rarely. */
const FIRST_PROBE_SLEEPS = 16;
const SLEEPS_PER_PROBE = 256;
/** A pool starts a thread while the one that it replaces is still exiting, so a claim waits. */
const CLAIM_PAUSES_MS = [0, 1, 4, 16, 64, 256];
/** Tens of microseconds, in which a running thread leaves the core. */
const SPINS = 1000;

/** No call is running, and the microtask that checks for an interruption is pending. */
const WATCHED = 0;
const IDLE = 1;
/** A call is running or has been interrupted, or the lane has not been opened. */
const UNFINISHED = 2;

/** The objects with which a call runs. */
export interface LaneAccess {
  readonly lane: StoreLane;
  readonly executor: SyncExecutor;
  /** With several arenas, the lane has to find the key's arena, which it does for frames only. */
  readonly direct: DirectPath | undefined;
}

function claimLane(table: LaneTable): number {
  for (const pauseMs of CLAIM_PAUSES_MS) {
    if (table.isClosed) break;
    pause(pauseMs);
    table.releaseExited();
    const lane = table.claim();
    if (lane === undefined) continue;
    if (!table.isClosed) return lane;
    table.release(lane);
  }
  throw new ClosedError(
    table.isClosed
      ? 'the cache is closed'
      : `all ${table.lanes} thread slots of the cache are in use: create it with a larger ` +
          'maxThreads',
  );
}

/** Frees the memory of a closed cache, unless threads still use it. Returns whether it has. */
export function discardIfUnused({ store, lanes }: CacheHandle): boolean {
  const table = new LaneTable(lanes);
  if (!table.isClosed) return false;
  table.releaseExited();
  if (table.countOwned() > 0) return false;
  for (const { memory, geometry } of store.arenas) discardMemory(memory, geometry.storeBytes);
  return true;
}

export class LaneLease {
  protected readonly clock: Clock;
  protected readonly table: LaneTable;
  readonly #words: Int32Array;
  readonly #index: number;
  readonly #watch = coalesce(microtasks, () => this.settle());
  #state = UNFINISHED;
  #isClosed = false;
  /** These two are undefined after the release, so that the memory can be collected. */
  #store: Store | undefined;
  #access: LaneAccess | undefined;

  /** Throws `ClosedError` if the cache is closed or has no free lane. */
  constructor(handle: CacheHandle, clock: Clock) {
    this.clock = clock;
    this.table = new LaneTable(handle.lanes);
    this.#words = this.table.words;
    let claimed: number | undefined;
    // If the constructor throws or is interrupted, the lease will never be closed.
    microtasks.soon(() => claimed === undefined || this.table.release(claimed));
    claimed = claimLane(this.table);
    this.#index = claimed;
    this.#store = Store.attach(handle.store);
    this.#reopen();
    claimed = undefined;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Throws `ClosedError`. */
  get store(): Store {
    if (this.#isClosed) throw new ClosedError('the cache is closed');
    return this.#store as Store;
  }

  /** Throws `ClosedError`. */
  get handle(): CacheHandle {
    return { store: this.store.handle, lanes: this.table.words.buffer };
  }

  /** Begins a call. Throws `ClosedError`, `BusyError` or `InternalError`. */
  enter(): LaneAccess {
    if (this.#state !== WATCHED) this.#prepare();
    this.#state = UNFINISHED;
    return this.#access as LaneAccess;
  }

  #prepare(): void {
    if (this.#isClosed) throw new ClosedError('the cache is closed');
    this.#watch();
    try {
      if (this.#state === UNFINISHED) this.#reopen();
    } catch (error) {
      throw this.errorFor(error);
    }
  }

  /**
   * Ends a call, with what it has thrown. After a stack overflow there may be no room to compile a
   * function, so this one also ends ordinary calls, and calls no other.
   */
  leave(thrown?: unknown): void {
    if (thrown === undefined || thrown instanceof OrlopError) this.#state = WATCHED;
    else Atomics.or(this.#words, this.#index, ABANDONED);
  }

  /** The error for the caller. A trap means that the store is corrupt, and closes the cache. */
  errorFor(thrown: unknown): unknown {
    if (!(thrown instanceof LaneTrap)) return thrown;
    if (!(thrown.cause instanceof webAssembly.RuntimeError)) return thrown.cause;
    this.close();
    return new InternalError(STATUS.INTERNAL, undefined, { outcome: 'unknown', cause: thrown });
  }

  /** Cleans up after an interruption, if there was one. Returns the lane if it is usable. */
  protected settle(): StoreLane | undefined {
    try {
      if (this.#isClosed) this.#release();
      else if (this.#state === UNFINISHED) this.#reopen();
    } catch (error) {
      // The lane stays abandoned, and the next call tries again.
      if (!(error instanceof BusyError)) this.fail(error);
      return undefined;
    }
    this.#state = IDLE;
    return this.#access?.lane;
  }

  /** Background work has no caller to throw a trap to, so the next call throws `ClosedError`. */
  protected fail(error: unknown): void {
    if (!(error instanceof LaneTrap)) throw error;
    this.close();
  }

  #reopen(): void {
    const { store, clock } = this;
    if (this.#access !== undefined) this.table.abandon(this.#index);
    for (let sleeps = 1; !this.#recover(this.#index); sleeps++) {
      if (sleeps > RECOVERY_SLEEPS) throw new BusyError(STATUS.BUSY);
      this.#wait(sleeps);
    }
    // The call may have been recovering one of the others.
    this.#recoverAbandoned();
    const lane = store.openLane(this.#index);
    const executor = new SyncExecutor(store, lane, clock, (sleeps) => this.#wait(sleeps));
    const direct = lane instanceof Lane ? new DirectPath(store, lane, clock) : undefined;
    this.#access = { lane, executor, direct };
    this.#state = IDLE;
  }

  #recover(lane: number): boolean {
    return this.table.recoverWith(lane, (hasOwner) =>
      this.store.recoverLane(lane, this.clock.nowMs(), hasOwner),
    );
  }

  #recoverAbandoned(): void {
    for (let lane = 0; lane < this.table.lanes; lane++) this.#recover(lane);
  }

  /** Blocks briefly, because a synchronous call cannot yield. `sleeps` counts from 1. */
  #wait(sleeps: number): void {
    if (sleeps % SLEEPS_PER_PROBE === FIRST_PROBE_SLEEPS) this.recoverExited();
    else this.#recoverAbandoned();
    pause(SLEEP_MS);
  }

  /** Recovers the abandoned lanes, and those of threads that have exited inside the core. */
  protected recoverExited(): void {
    const { store } = this;
    this.table.releaseExited((lane) => {
      for (let spins = 0; spins < SPINS; spins++) if (!store.isHoldingUp(lane)) return false;
      return true;
    });
    this.#recoverAbandoned();
  }

  /** Releases the lease permanently. */
  close(): void {
    this.#watch();
    this.#state = UNFINISHED;
    this.#isClosed = true;
    this.#release();
  }

  /** Called when the application can no longer reach the cache. */
  drop(): void {
    this.close();
  }

  #release(): void {
    if (this.#store === undefined) return;
    const handle = { store: this.#store.handle, lanes: this.table.words.buffer };
    this.onRelease();
    this.#access = undefined;
    this.#store = undefined;
    this.table.release(this.#index);
    if (!discardIfUnused(handle)) this.onStillUsed(handle);
  }

  protected onRelease(): void {}

  protected onStillUsed(_handle: CacheHandle): void {}
}
