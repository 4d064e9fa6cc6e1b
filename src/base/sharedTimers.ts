/**
 * Many timers on one real timer, for timeouts that are nearly always cancelled. Starting and
 * cancelling one only changes a set. None of them keeps the process alive.
 */
import type { Clock } from './clock.js';
import type { Timer, Timers } from './timers.js';

class SharedTimer implements Timer {
  dueMs = 0;
  readonly queue: Set<SharedTimer>;
  readonly task: () => void;
  readonly repeats: boolean;

  constructor(queue: Set<SharedTimer>, task: () => void, repeats: boolean) {
    this.queue = queue;
    this.task = task;
    this.repeats = repeats;
  }

  cancel(): void {
    this.queue.delete(this);
  }

  unref(): Timer {
    return this;
  }
}

export class SharedTimers implements Timers {
  readonly #clock: Clock;
  readonly #timers: Timers;
  /** By delay. Timers of one delay are due in the order in which they were started. */
  readonly #queues = new Map<number, Set<SharedTimer>>();
  #timer: Timer | undefined;
  #armedForMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
  }

  after(delayMs: number, task: () => void): Timer {
    return this.#start(delayMs, task, false);
  }

  every(periodMs: number, task: () => void): Timer {
    return this.#start(Math.max(1, periodMs), task, true);
  }

  soon(task: () => void): void {
    this.#timers.soon(task);
  }

  #start(delayMs: number, task: () => void, repeats: boolean): Timer {
    let queue = this.#queues.get(delayMs);
    if (queue === undefined) {
      queue = new Set();
      this.#queues.set(delayMs, queue);
    }
    const timer = new SharedTimer(queue, task, repeats);
    const nowMs = this.#clock.monotonicMs();
    timer.dueMs = nowMs + delayMs;
    queue.add(timer);
    this.#arm(timer.dueMs, nowMs);
    return timer;
  }

  #arm(dueMs: number, nowMs: number): void {
    if (dueMs >= this.#armedForMs) return;
    const replaced = this.#timer;
    const delayMs = Math.max(0, Math.ceil(dueMs - nowMs));
    this.#timer = this.#timers.after(delayMs, () => this.#fire()).unref();
    this.#armedForMs = dueMs;
    replaced?.cancel();
  }

  #fire(): void {
    const nowMs = this.#clock.monotonicMs();
    const due: SharedTimer[] = [];
    let nextMs = Number.POSITIVE_INFINITY;
    for (const [delayMs, queue] of this.#queues) {
      if (queue.size === 0) this.#queues.delete(delayMs);
      for (const timer of queue) {
        if (timer.dueMs > nowMs) {
          nextMs = Math.min(nextMs, timer.dueMs);
          break;
        }
        due.push(timer);
        if (!timer.repeats) continue;
        timer.dueMs = nowMs + delayMs;
        queue.delete(timer);
        queue.add(timer);
      }
    }
    this.#timer = undefined;
    this.#armedForMs = Number.POSITIVE_INFINITY;
    this.#arm(nextMs, nowMs);
    // An earlier task may have cancelled a later one.
    for (const timer of due)
      if (timer.repeats ? timer.queue.has(timer) : timer.queue.delete(timer)) timer.task();
  }
}
