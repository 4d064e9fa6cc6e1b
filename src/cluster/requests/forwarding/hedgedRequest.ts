/**
 * Sends a request to one member after another: to the next when one fails (failover) and, if a
 * duplicate is harmless, also when one is slow (a hedged request; Dean and Barroso, "The Tail at
 * Scale"). The first acceptable response wins.
 */

import { invariant } from '../../../base/invariant.js';
import type { Timers } from '../../../base/timers.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import type { Member } from '../../../topology/topology.js';

export interface FailoverOptions {
  readonly targets: readonly Member[];
  readonly timers: Timers;
  /** The delay after which the next target is tried in parallel. Omit it to disable hedging. */
  readonly hedgeMs?: number | undefined;
  /** The first target has been waited for already, so the first hedge has no delay. */
  readonly isOverdue?: boolean;
  /** Calls back once, asynchronously, or never if the caller handles the request another way. */
  readonly send: (target: Member, callback: ResponseCallback) => void;
  /** Whether to try another target after this response or failure. */
  readonly shouldRetry: (response: ResponseReader | undefined) => boolean;
  /** Called once, with the final response and its sender. */
  readonly done: (response: ResponseReader | undefined, target: Member) => void;
}

export function sendWithFailover({
  targets,
  timers,
  hedgeMs,
  isOverdue = false,
  send,
  shouldRetry,
  done,
}: FailoverOptions): void {
  const remaining = [...targets];
  let inFlight = 0;
  let isDone = false;
  const sendNext = (): void => {
    const target = remaining.shift();
    if (isDone || target === undefined) return;
    inFlight++;
    invariant(inFlight === 1 || hedgeMs !== undefined, 'only a hedged request is sent in parallel');
    const isHedged = hedgeMs !== undefined && remaining.length > 0;
    const isDue = isOverdue && target === targets[0];
    const hedge = isHedged ? timers.after(isDue ? 0 : hedgeMs, sendNext) : undefined;
    send(target, (response) => {
      hedge?.cancel();
      inFlight--;
      invariant(inFlight >= 0, 'each target responds once');
      if (isDone) return;
      isDone = inFlight + remaining.length === 0 || !shouldRetry(response);
      if (isDone) done(response, target);
      else sendNext();
    });
  };
  sendNext();
}
