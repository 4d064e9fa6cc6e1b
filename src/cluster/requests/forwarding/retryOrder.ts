/**
 * Decides which of the relayed requests for a key are retried after some of them have failed.
 *
 * A request that was sent before a write that may have run is rejected, because its retry would
 * run after that write, and so break the session's order. A read of one key is retried even so,
 * because it can check that it has not seen the write.
 */
import { invariant } from '../../../base/invariant.js';
import type { Pipeline } from '../../../pipeline/pipeline.js';
import { isCall } from '../../../protocol/commands.js';
import { hashKey, type KeyClaim } from '../keyOrder.js';
import type { KeyRequest } from '../keyRequest.js';

type Calls = Pick<Pipeline['calls'], 'hasOnlyKey'>;

export interface LockingRequest
  extends Pick<KeyRequest, 'opcode' | 'isRead' | 'buffer' | 'at' | 'keyAt' | 'keyEnd'> {
  /** The sequence number among all relayed requests of the thread. */
  readonly position: number;
  /** The peer has already responded to a later write of the session, so a retry is not allowed. */
  readonly isOvertaken: boolean;
  /** `failed`: the client has had no response, and the request has had no effect. */
  state: 'sent' | 'failed' | 'responded';
}

interface Retry<Request> {
  readonly request: Request;
  /** A later write may have run, so the read counts only if its key is still older than it. */
  readonly isPassed: boolean;
}

/** The lock on a key: for one relayed read, or all relayed requests of that key if any writes. */
export class SharedLock<Request extends LockingRequest> implements KeyClaim {
  readonly keyHash: number;
  readonly isRead: boolean;
  /** The requests that share the lock, in the order in which they were sent. */
  readonly requests: readonly Request[];
  #inFlight: number;
  /** The `position` of the first request that has failed. */
  #failedFrom = Number.POSITIVE_INFINITY;

  constructor(keyHash: number, isRead: boolean, requests: readonly Request[]) {
    this.keyHash = keyHash;
    this.isRead = isRead;
    this.requests = requests;
    this.#inFlight = requests.length;
  }

  hasFailedBefore({ position }: Request): boolean {
    return this.#failedFrom < position;
  }

  /** Returns true if this was the last request in flight. */
  finish(request: Request, state: 'failed' | 'responded'): boolean {
    invariant(request.state === 'sent', 'a relayed request finishes once');
    request.state = state;
    if (state === 'failed') this.#failedFrom = Math.min(this.#failedFrom, request.position);
    return --this.#inFlight === 0;
  }

  /** Divides the failed requests. Both lists are in the order in which they were sent. */
  sortFailures(calls: Calls): { retried: Retry<Request>[]; rejected: Request[] } {
    const retried: Retry<Request>[] = [];
    const rejected: Request[] = [];
    // The keys of the later writes. A Redis client's lock covers a whole slot, and so many keys.
    const written = new Set<number | undefined>();
    const hasFailures = this.#failedFrom < Number.POSITIVE_INFINITY;
    for (const request of hasFailures ? this.requests.toReversed() : []) {
      const { state, isRead } = request;
      invariant(state !== 'sent', 'a key stays locked while its requests are in flight');
      const key = hashOfOnlyKey(calls, request);
      const isPassed =
        key === undefined ? written.size > 0 : written.has(key) || written.has(undefined);
      if (state === 'failed' && (!isPassed || (isRead && key !== undefined))) {
        invariant(!request.isOvertaken, 'a request is not retried after a later write');
        retried.push({ request, isPassed });
      } else if (state === 'failed') rejected.push(request);
      else if (!isRead) written.add(key);
    }
    return { retried: retried.reverse(), rejected: rejected.reverse() };
  }
}

/** Undefined stands for a call that may use any key. */
function hashOfOnlyKey(calls: Calls, request: LockingRequest): number | undefined {
  const { opcode, buffer, at, keyAt, keyEnd } = request;
  const isOneKey = !isCall(opcode) || calls.hasOnlyKey(buffer, at);
  return isOneKey ? hashKey(buffer, keyAt, keyEnd) : undefined;
}
