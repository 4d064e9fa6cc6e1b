import type { Timers } from './timers.js';

type Scheduler = Pick<Timers, 'soon'>;

/** For `coalesce`: runs a task when the current callback returns, before any further I/O. */
export const microtasks: Scheduler = { soon: (task) => queueMicrotask(task) };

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
