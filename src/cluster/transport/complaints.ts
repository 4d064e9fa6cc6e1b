import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Log } from '../../base/logger.js';

/** Whoever sends one such datagram may send many. */
const EVERY_MS = 60_000;

/** Logs what datagrams the node failed at: the first, and then one a minute at most. */
export function complaintsTo(log: Log, clock: Clock): (error: unknown) => void {
  let dueMs = Number.NEGATIVE_INFINITY;
  let datagrams = 0;
  return (error) => {
    datagrams++;
    const nowMs = clock.monotonicMs();
    if (nowMs < dueMs) return;
    dueMs = nowMs + EVERY_MS;
    const stack = error instanceof Error ? error.stack : undefined;
    log.error(
      { datagrams, reason: messageOf(error), stack },
      'failed at a datagram, and dropped it',
    );
    datagrams = 0;
  };
}
