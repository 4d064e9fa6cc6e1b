import type { Timers } from './timers.js';

type Scheduler = Pick<Timers, 'soon'>;

const RESOLVED = Promise.resolve();

/**
 * For `coalesce`: runs a task when the current callback returns, before any further I/O. Node's
 * `queueMicrotask` would create an `AsyncResource` each time.
 */
export const microtasks: Scheduler = { soon: (task) => void RESOLVED.then(task) };

/**
 * Returns a function that schedules `task`, unless it is already scheduled. A call from within
 * `task` schedules it again.
 */
export function coalesce(scheduler: Scheduler, task: () => void): () => void {
  let isScheduled = false;
  const run = (): void => {
    isScheduled = false;
    task();
  };
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    scheduler.soon(run);
  };
}
