import type { Clock } from '../../src/base/clock.js';
import type { Timer, Timers } from '../../src/base/timers.js';

interface ScheduledTask {
  atMs: number;
  readonly periodMs: number;
  readonly task: () => void;
}

/** A fake clock and timers that advance only when the test says so. */
export class ManualTimers implements Clock, Timers {
  #nowMs = 1_700_000_000_000;
  #soon: (() => void)[] = [];
  readonly #due = new Set<ScheduledTask>();
  /** How many timers have fired so far. */
  fired = 0;

  nowMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  soon(task: () => void): void {
    this.#soon.push(task);
  }

  after(delayMs: number, task: () => void): Timer {
    return this.#add({ atMs: this.#nowMs + delayMs, periodMs: 0, task });
  }

  every(periodMs: number, task: () => void): Timer {
    return this.#add({ atMs: this.#nowMs + periodMs, periodMs, task });
  }

  #add(due: ScheduledTask): Timer {
    this.#due.add(due);
    const timer: Timer = { cancel: () => this.#due.delete(due), unref: () => timer };
    return timer;
  }

  /** Runs one event loop iteration: the tasks queued with `soon`. Returns their number. */
  tick(): number {
    const tasks = this.#soon;
    this.#soon = [];
    for (const task of tasks) task();
    return tasks.length;
  }

  /** Runs ticks until no `soon` task is left. */
  runUntilIdle(): void {
    for (let ticks = 0; this.tick() > 0; ticks++) {
      if (ticks > 100_000) throw new Error('tasks are still being scheduled after 100000 ticks');
    }
  }

  /** Advances the clock and runs the timers that become due. */
  advance(spanMs: number): void {
    const endMs = this.#nowMs + spanMs;
    for (;;) {
      const next = [...this.#due].sort((a, b) => a.atMs - b.atMs)[0];
      if (next === undefined || next.atMs > endMs) break;
      this.#due.delete(next);
      this.#nowMs = next.atMs;
      // Reuse the entry, because `cancel` finds it by identity.
      next.atMs += next.periodMs;
      if (next.periodMs > 0) this.#due.add(next);
      this.fired++;
      next.task();
    }
    this.#nowMs = endMs;
  }
}
