/**
 * The coordinator's clock checks: responds to a peer's CLOCK request, rejects replicated writes
 * with future timestamps, and rejects CLEAR while this node's clock skew exceeds the limit.
 *
 * The response to CLOCK has the node's time in Unix ms as VERSION, and the highest version that it
 * knows as its value, a u64. A FUTURE_TIMESTAMP has the lowest version that is not accepted yet as
 * VERSION.
 */
import type { Session } from '../../pipeline/sessions/session.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { type Response, responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CLEAR, OP_CLOCK, RESPONSE_VERSION } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import { clockResponse, firstVersionAfter, isFutureWrite } from '../replication/clockMonitor.js';
import type { RequestContext } from './requestContext.js';

export interface ClockChecksDeps extends Pick<RequestContext, 'clock' | 'progress' | 'deliver'> {
  readonly store: Pick<Store, 'highestVersion'>;
}

/** Returns true if it has responded to the request. */
export function applyClockChecks(
  { clock, progress, store, deliver }: ClockChecksDeps,
  session: Session,
  { id, opcode, at }: RequestReader,
  frame: Uint8Array,
): boolean {
  const reject = (status: number, fields: Partial<Response> = {}): boolean => {
    deliver(session, responseMessage({ id, opcode, status, ...fields }));
    return true;
  };
  if (opcode === OP_CLEAR && !session.isPeer && progress.clocks.isSkewExceeded)
    return reject(STATUS.UNAVAILABLE);
  if (opcode === OP_CLOCK) {
    if (!session.isPeer) return reject(STATUS.FORBIDDEN);
    deliver(session, clockResponse(id, clock.nowMs(), store.highestVersion));
    return true;
  }
  if (!session.isPeer) return false;
  const nowMs = clock.nowMs();
  const limitMs = nowMs + progress.clocks.maxVersionLeadMs(nowMs);
  if (!isFutureWrite(frame, at, limitMs)) return false;
  progress.clocks.countFutureWriteRejected();
  // The clock monitor polls the peers at once, in case it is this node's clock that is wrong.
  progress.wakeups.requestTick();
  // All writes of a replication frame share one id, so the version identifies the rejected ones.
  return reject(STATUS.FUTURE_TIMESTAMP, {
    flags: RESPONSE_VERSION,
    version: firstVersionAfter(limitMs),
  });
}
