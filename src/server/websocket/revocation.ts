/**
 * Closes connections whose credentials have expired or were revoked. A connection first stops
 * accepting requests and sends the responses that it owes. Its client then knows that all other
 * requests were not executed, and can send them again with new credentials.
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import { CLOSE_GOING_AWAY } from '../../protocol/wire.js';
import { CLOSE_OUTCOME_UNKNOWN } from './closeCodes.js';
import type { Connection } from './connection.js';

const POLL_MS = 10;
const MAX_WAIT_MS = 2000;
const REASON = 'access has ended; log in again';

export function closeRevoked(connection: Connection, clock: Clock, timers: Timers): void {
  connection.isRevoked = true;
  const deadlineMs = clock.monotonicMs() + MAX_WAIT_MS;
  const poll = timers.every(POLL_MS, () => {
    const { owesResponses } = connection;
    if (owesResponses && clock.monotonicMs() < deadlineMs) return;
    poll.cancel();
    connection.end(owesResponses ? CLOSE_OUTCOME_UNKNOWN : CLOSE_GOING_AWAY, REASON);
  });
  poll.unref();
}
