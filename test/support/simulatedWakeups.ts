import type { Futex } from '../../src/base/futex.js';
import type { Timers } from '../../src/base/timers.js';
import type { ReplicationProgress } from '../../src/cluster/shared/replicationProgress.js';

/**
 * Delivers the replicator's wake-ups through `timers`. The real ones come from `Atomics.waitAsync`,
 * which never completes while virtual time runs.
 */
export function simulateWakeups(progress: ReplicationProgress, timers: Timers): void {
  simulateFutex(progress.wakeups.wake, timers);
  simulateFutex(progress.delegation.cutRequests, timers);
}

/** The same for a futex whose waiters and notifiers all use this instance. */
export function simulateFutex(futex: Futex, timers: Timers): void {
  const waiters: (() => void)[] = [];
  const notify = futex.notify.bind(futex);
  futex.notify = () => {
    notify();
    for (const waiter of waiters.splice(0)) timers.soon(waiter);
  };
  futex.waitAsync = (expected, callback) => {
    if (expected === futex.value) waiters.push(callback);
    else timers.soon(callback);
  };
}
