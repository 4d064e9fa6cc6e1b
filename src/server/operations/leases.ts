/**
 * The leases of REST and gRPC. They are those of `getOrSet`, so callers in all languages share one
 * load. A waiting call asks again and again on its caller's behalf: the key's master may be another
 * node, which keeps no list of waiters. As with a lock, a call waits for at most a second.
 */
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { FrameCall, type RecordedClient } from '../../pipeline/sessions/localClient.js';
import type { TokenState } from '../../pipeline/sessions/tokenState.js';
import { badRequest } from '../../protocol/badRequest.js';
import { MAX_HOLD_MS } from '../../protocol/lock.js';
import { firstResponse, type ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { MAX_LEASE_MS } from '../../protocol/wire.js';
import type { Principal } from '../../security/principal.js';

export const DEFAULT_LEASE_MS = 10_000;
/** A waiter asks again after this share of its wait so far, within these limits. */
const POLL = { share: 0.5, minMs: 5, maxMs: 100 };

/** Throws `StatusError`. */
export function checkLeaseMs(leaseMs = DEFAULT_LEASE_MS): number {
  if (leaseMs >= 1 && leaseMs <= MAX_LEASE_MS) return leaseMs;
  throw badRequest(`a lease lasts from 1 to ${MAX_LEASE_MS} milliseconds`);
}

export interface LeaseWaiter {
  readonly principal: Principal;
  readonly tokenState?: TokenState | undefined;
  readonly client?: RecordedClient;
}

/** Like `Pipeline.call`, for a LEASE that is repeated while another caller holds the lease. */
export function awaitLease(
  { pipeline, clock, timers }: Pick<Runtime, 'clock' | 'timers'> & { readonly pipeline: Pipeline },
  { principal, tokenState, client }: LeaseWaiter,
  request: Uint8Array,
  callback: (response: ResponseReader) => void,
): () => void {
  const frame = Uint8Array.from(request);
  const startMs = clock.monotonicMs();
  let timer: Timer | undefined;
  const onResponse = (responses: Uint8Array): void => {
    const response = firstResponse(responses);
    const waitedMs = clock.monotonicMs() - startMs;
    if (response.status === STATUS.EXISTS && waitedMs < MAX_HOLD_MS) {
      const delayMs = Math.min(POLL.maxMs, Math.max(POLL.minMs, Math.ceil(POLL.share * waitedMs)));
      timer = timers.after(delayMs, () => pipeline.submit(session, frame, true));
      return;
    }
    pipeline.close(session);
    callback(response);
  };
  const session = new FrameCall(principal, onResponse, client);
  session.tokenState = tokenState;
  pipeline.open(session);
  pipeline.submit(session, frame);
  return () => {
    timer?.cancel();
    pipeline.close(session);
  };
}
