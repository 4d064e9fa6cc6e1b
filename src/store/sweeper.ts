/**
 * Active expiry: removes expired items that are never read again. A pass over the whole table takes
 * about ten seconds, in slices short enough not to delay requests. Like Redis's active expire
 * cycle, it runs more often while it finds many expired items.
 *
 * After a whole pass during which the store did not change, no item expires before the earliest
 * expiry that the pass saw. Sweeping pauses until then, or until the store changes. A write is
 * counted after it is visible and the count is read before each slice, so a write that a pass
 * missed starts another pass. Writers do nothing for this: the count comes from their statistics.
 *
 * When few items remain, the sweeper also shrinks the table and the ghost, one step after each
 * slice. A store is often filled again right after a clear, so a clear wakes the sweeper, which
 * then hurries through a pass. Until its end, the counts of keys include the cleared ones.
 * After `Store.resize`, it takes the steps of that in the same way.
 */

import { alignedDelayMs } from '../base/alignedTimers.js';
import type { Clock } from '../base/clock.js';
import type { Futex } from '../base/futex.js';
import type { Timer, Timers } from '../base/timers.js';
import { ExclusiveSection } from './exclusiveSection.js';
import type { Lane, StoreLane } from './lane.js';
import { resizeSlice } from './resizing.js';

/** Target duration of a pass over the whole table. */
const PASS_MS = 10_000;
/** Delay between slices; a shorter one makes the slices smaller. */
const PERIOD_MS = 50;
/** While the store changes, slices are further apart until they have this many lines. */
const MIN_SLICE_LINES = 4096;
const MAX_BUSY_PERIOD_MS = 250;
/** Delay between slices while many expired items are found. */
const EAGER_PERIOD_MS = 5;
/** Delay between slices after a clear, and between the steps of shrinking. */
const HURRIED_PERIOD_MS = 1;
/** The longest delay between slices, and the interval of the check for changes during a pause. */
const IDLE_PERIOD_MS = 1_000;
/**
 * A pass can miss an item whose thread died before counting it, or that a lane short of memory
 * moved the shared cursor past. So a pause ends after this time in any case.
 */
const MAX_PAUSE_MS = 600_000;
/** Time budget of one slice. */
const SLICE_MS = 1;
/** Table lines swept between clock reads. */
const STEP_LINES = 256;
/** More than one expired item per this many lines selects the eager period. */
const EAGER_LINES = 16;
/** The buckets and entries that one step of shrinking visits, each at most one cache miss. */
const SHRINK_WORK = 4096;

/** A small table is swept less often, because waking up costs more than a slice of it. */
function periodOf(passLines: number): number {
  return Math.min(MAX_BUSY_PERIOD_MS, Math.max(PERIOD_MS, (MIN_SLICE_LINES * PASS_MS) / passLines));
}

/** Runs one step of shrinking an arena. Returns false if it has to be tried again later. */
export function shrinkStep(lane: Lane, work = SHRINK_WORK): boolean {
  const section = new ExclusiveSection(lane);
  // After a trap the gate stays closed, because lane recovery has yet to repair the table.
  const hasProgressed = section.tryEnter() && lane.shrink(work);
  section.leave();
  return hasProgressed;
}

export class Sweeper {
  #lane: StoreLane;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #onFailure: (error: unknown) => void;
  readonly #currentLane: () => StoreLane | undefined;
  readonly #clears: Futex;
  #timer: Timer | undefined;
  #isAfterClear = false;
  #changeCount = 0;
  #resizes = 0;
  /** The lines to sweep before the next pause. */
  #remainingLines = 0;
  /** The Unix time until which the lines swept since the last change hold no expired item. */
  #nextExpiryMs = 0;

  /** `currentLane` is asked before each slice, for a lane that may be replaced or unusable. */
  constructor(
    lane: StoreLane,
    clock: Clock,
    timers: Timers,
    onFailure: (error: unknown) => void,
    currentLane = (): StoreLane | undefined => lane,
  ) {
    this.#currentLane = currentLane;
    this.#lane = lane;
    this.#clock = clock;
    this.#timers = timers;
    this.#onFailure = onFailure;
    // A clear reaches the last arena last.
    this.#clears = (lane.arenaLanes.at(-1) as Lane).clears;
  }

  start(): void {
    this.#schedule(PERIOD_MS);
    this.#awaitClear();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    // A pending wait would keep the arena's memory alive.
    this.#clears.notify();
  }

  #awaitClear(): void {
    this.#clears.waitAsync(this.#clears.value, () => {
      if (this.#timer === undefined) return;
      this.#awaitClear();
      if (this.#isAfterClear) return;
      this.#isAfterClear = true;
      this.#timer.cancel();
      this.#schedule(HURRIED_PERIOD_MS);
    });
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#timers
      .after(alignedDelayMs(this.#clock, delayMs), () => this.#sweep())
      .unref();
  }

  #sweep(): void {
    try {
      const lane = this.#currentLane();
      // It may have stopped the sweeper.
      if (this.#timer === undefined) return;
      this.#lane = lane ?? this.#lane;
      this.#schedule(lane === undefined ? PERIOD_MS : this.slice());
    } catch (error) {
      this.stop();
      this.#onFailure(error);
    }
  }

  /** Sweeps and shrinks a little. Returns the delay until the next slice, in ms. */
  slice(): number {
    if (this.#lane.arenaLanes[0]?.defersSweep) return PERIOD_MS;
    const delayMs = this.#sweepSlice();
    this.#isAfterClear = this.#lane.arenaLanes.some((lane) => lane.hasUnsweptClear());
    const freeing = this.#lane.arenaLanes.filter((lane) => lane.freeRemovedTrees());
    if (freeing.length > 0) return HURRIED_PERIOD_MS;
    // Shrinking now would move the entries of cleared items.
    if (this.#isAfterClear) return HURRIED_PERIOD_MS;
    const resizing = this.#lane.arenaLanes.filter((lane) => lane.isResizing());
    if (resizing.length > 0) return this.#resize(resizing);
    const oversized = this.#lane.arenaLanes.filter((lane) => lane.needsShrink());
    return oversized.some((lane) => shrinkStep(lane)) ? HURRIED_PERIOD_MS : delayMs;
  }

  /** The arenas take turns, so that all give their memory back at the same rate. */
  #resize(lanes: readonly Lane[]): number {
    // A pass misses the entries that move behind its cursor.
    this.#nextExpiryMs = 0;
    const outcome = resizeSlice(lanes[this.#resizes++ % lanes.length] as Lane, this.#clock);
    if (outcome === 'stuck') return PERIOD_MS;
    return outcome === 'progressed' ? HURRIED_PERIOD_MS : EAGER_PERIOD_MS;
  }

  /** Sweeps unless nothing can have expired. Returns the delay that the sweep needs. */
  #sweepSlice(): number {
    const passLines = this.#lane.sweepLines();
    const changeCount = this.#lane.changeCount();
    const isChanged = changeCount !== this.#changeCount;
    this.#changeCount = changeCount;
    const nowMs = this.#clock.nowMs();
    if (isChanged || nowMs >= this.#nextExpiryMs) {
      this.#remainingLines = passLines;
      this.#nextExpiryMs = nowMs + MAX_PAUSE_MS;
    }
    if (this.#remainingLines <= 0 && !this.#isAfterClear) return IDLE_PERIOD_MS;
    // Without writes, the same rate is reached with fewer wake-ups and larger slices.
    const periodMs = isChanged ? periodOf(passLines) : IDLE_PERIOD_MS;
    const lines = this.#isAfterClear ? passLines : Math.ceil((passLines * periodMs) / PASS_MS);
    const { swept, removed } = this.#sweepLines(lines);
    if (removed * EAGER_LINES > swept) return EAGER_PERIOD_MS;
    return Math.min(IDLE_PERIOD_MS, Math.max(PERIOD_MS, Math.floor((swept * PASS_MS) / passLines)));
  }

  /** Sweeps up to `lines` lines within the time budget. */
  #sweepLines(lines: number): { readonly swept: number; readonly removed: number } {
    const endMs = this.#clock.monotonicMs() + SLICE_MS;
    let swept = 0;
    let removed = 0;
    while (swept < lines) {
      const step = Math.min(STEP_LINES, lines - swept);
      removed += this.#lane.sweep(this.#clock.nowMs(), step);
      this.#nextExpiryMs = Math.min(this.#nextExpiryMs, this.#lane.sweptExpiryMs());
      swept += step;
      if (this.#clock.monotonicMs() >= endMs) break;
    }
    this.#remainingLines -= swept;
    return { swept, removed };
  }
}
