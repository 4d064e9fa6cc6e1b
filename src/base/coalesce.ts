import type { Clock } from './clock.js';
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
    // In this order, a call that is interrupted does not block the later ones.
    scheduler.soon(run);
    isScheduled = true;
  };
}

const MAX_BURST_MS = 2;

/**
 * Like `coalesce`, but goes on waiting, for a short time, while each turn of the event loop brings
 * another call. The thread never sleeps for it, so a single call is hardly delayed.
 */
export function coalesceBurst(
  { clock, timers }: { readonly clock: Clock; readonly timers: Scheduler },
  task: () => void,
): () => void {
  let deadlineMs: number | undefined;
  let wasCalled = false;
  const check = (): void => {
    if (wasCalled && clock.monotonicMs() < (deadlineMs as number)) {
      wasCalled = false;
      timers.soon(check);
      return;
    }
    deadlineMs = undefined;
    task();
  };
  return () => {
    wasCalled = true;
    if (deadlineMs !== undefined) return;
    deadlineMs = clock.monotonicMs() + MAX_BURST_MS;
    timers.soon(check);
  };
}
