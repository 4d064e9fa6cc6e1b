/** Decides whether a request that was sent to a peer, and has no result, may be sent again. */
import { STATUS } from '../../../protocol/status.js';
import type { RequestContext } from '../requestContext.js';

/**
 * Whether a request without a response must fail with OUTCOME_UNKNOWN. A write that has left this
 * node may have run, and other clients may have replaced it since, so it is never sent again.
 */
export function hasUnknownOutcome(
  { calls }: RequestContext,
  request: Uint8Array,
  isUnsent = false,
): boolean {
  return !isUnsent && !calls.isRepeatable(request);
}

/** Whether a peer has refused a request without running it, so that another owner may try. */
export function isRefusal(status: number): boolean {
  return status === STATUS.UNAVAILABLE || isNotServing(status);
}

/** Whether a peer has refused a request because it is not the master, or has no lease. */
export function isNotServing(status: number): boolean {
  return status === STATUS.NOT_MASTER || status === STATUS.NO_MASTER;
}
