/**
 * Timers that keep running while an application's tests use fake timers. The client waits for real
 * sockets, so with fake timers it would never send a frame, reconnect or time out.
 *
 * Saving the global functions at import is not enough, because the fakes may be installed first.
 * Jest replaces the globals; Vitest and `node:test` also replace the exports of `node:timers` and
 * `node:timers/promises`. None of them replaces the methods on the prototype of `scheduler`.
 */
import { scheduler } from 'node:timers/promises';
import { ignore } from '../../base/ignore.js';
import type { Timer, Timers } from '../../base/timers.js';

/** Node's typings omit the `ref` option, which `wait` shares with `setTimeout`. */
interface Scheduler {
  wait(delayMs: number, options: { signal: AbortSignal | undefined; ref: boolean }): Promise<void>;
  yield(): Promise<void>;
}

const prototype = Object.getPrototypeOf(scheduler);
/** Bun has the methods on the object itself, and its fake timers do not affect them. */
const original: Scheduler = 'wait' in prototype ? prototype : { ...scheduler };

/** A cancelled timer up to this long runs out by itself, unless it keeps the process alive. */
const MAX_ABANDONED_MS = 1000;

/** Aborting a wait makes an error with a stack trace, so it is avoided where it can be. */
function startTimer(delayMs: number, task: () => void, repeats: boolean): Timer {
  let ref = true;
  let isCancelled = false;
  /** Of the pending wait. */
  let controller: AbortController | undefined;
  const arm = (): void => {
    if (isCancelled) return;
    controller = ref || delayMs > MAX_ABANDONED_MS ? new AbortController() : undefined;
    original.wait.call(scheduler, delayMs, { signal: controller?.signal, ref }).then(fire, ignore);
  };
  const fire = (): void => {
    controller = undefined;
    if (isCancelled) return;
    if (repeats) arm();
    task();
  };
  // A pending wait cannot be unref'd, so it starts in a microtask, after any `unref` call.
  void Promise.resolve().then(arm);
  const timer: Timer = {
    cancel: () => {
      isCancelled = true;
      // Without a reason, Node would make a second error.
      controller?.abort('cancelled');
    },
    unref: () => {
      ref = false;
      return timer;
    },
  };
  return timer;
}

/** The timers of the Node.js client. `unref` must be called in the tick that creates the timer. */
export const nodeTimers: Timers = {
  after: (delayMs, task) => startTimer(delayMs, task, false),
  every: (periodMs, task) => startTimer(periodMs, task, true),
  // A stack overflow in `yield` only rejects its promise, and the caller counts on the task.
  soon: (task) => void original.yield.call(scheduler).then(task, task),
};
