/**
 * Rate-limited logging of datagram handler errors, so that a remote sender cannot flood the log.
 */
import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';

const LOG_INTERVAL_MS = 60_000;

/** Returns an error handler that logs the first error, then at most one per minute. */
export function throttledErrorLogger(log: Logger, clock: Clock): (error: unknown) => void {
  let dueMs = Number.NEGATIVE_INFINITY;
  let datagrams = 0;
  return (error) => {
    datagrams++;
    const nowMs = clock.monotonicMs();
    if (nowMs < dueMs) return;
    dueMs = nowMs + LOG_INTERVAL_MS;
    const stack = error instanceof Error ? error.stack : undefined;
    log.error(
      { datagrams, reason: messageOf(error), stack },
      'dropped a datagram after a handler error',
    );
    datagrams = 0;
  };
}
