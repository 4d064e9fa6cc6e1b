/**
 * Many timers on one real timer, for timeouts that are nearly always cancelled. Starting and
 * cancelling one only changes a list. None of them keeps the process alive.
 */
import type { Clock } from './clock.js';
import { ignore } from './ignore.js';
import type { Timer, Timers } from './timers.js';

/** A member of a circular list. A `Set` would keep cancelled timers alive (see `ChurnMap`). */
class SharedTimer implements Timer {
  dueMs = 0;
  previous: SharedTimer = this;
  next: SharedTimer = this;
  readonly task: () => void;
  readonly repeats: boolean;

  constructor(task: () => void, repeats: boolean) {
    this.task = task;
    this.repeats = repeats;
  }

  get isListed(): boolean {
    return this.next !== this;
  }

  /** Makes it the last of the list that starts after `head`. */
  appendTo(head: SharedTimer): void {
    this.previous = head.previous;
    this.next = head;
    head.previous.next = this;
    head.previous = this;
  }

  cancel(): void {
    this.previous.next = this.next;
    this.next.previous = this.previous;
    this.previous = this;
    this.next = this;
  }

  unref(): Timer {
    return this;
  }
}

export class SharedTimers implements Timers {
  readonly #clock: Clock;
  readonly #timers: Timers;
  /** By delay, the head of a list. Its timers are due in the order in which they were started. */
  readonly #queues = new Map<number, SharedTimer>();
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
      queue = new SharedTimer(ignore, false);
      this.#queues.set(delayMs, queue);
    }
    const timer = new SharedTimer(task, repeats);
    const nowMs = this.#clock.monotonicMs();
    timer.dueMs = nowMs + delayMs;
    timer.appendTo(queue);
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
      if (!queue.isListed) this.#queues.delete(delayMs);
      for (let timer = queue.next, next = timer; timer !== queue; timer = next) {
        next = timer.next;
        if (timer.dueMs > nowMs) {
          nextMs = Math.min(nextMs, timer.dueMs);
          break;
        }
        due.push(timer);
        if (!timer.repeats) continue;
        timer.dueMs = nowMs + delayMs;
        nextMs = Math.min(nextMs, timer.dueMs);
        timer.cancel();
        timer.appendTo(queue);
      }
    }
    this.#timer = undefined;
    this.#armedForMs = Number.POSITIVE_INFINITY;
    this.#arm(nextMs, nowMs);
    // An earlier task may have cancelled a later one.
    for (const timer of due) {
      if (!timer.isListed) continue;
      if (!timer.repeats) timer.cancel();
      timer.task();
    }
  }
}
