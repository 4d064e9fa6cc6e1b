/**
 * The requests of one thread that have to wait, from the start of their wait to their response or
 * their submission to the executor. Each has a memory reservation, and holds its key or is queued
 * for it (`keyOrder.ts`). `dispatcher.ts` and `levels.ts` decide what a request waits for.
 */

import { invariant } from '../../base/invariant.js';
import { MemoryReservation } from '../../pipeline/sessions/memoryBudget.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import { type KeyClaim, KeyOrder } from './keyOrder.js';
import { frameOf, type KeyRequest } from './keyRequest.js';
import type { WriteAcks } from './quorum/writeAcks.js';
import type { RequestContext } from './requestContext.js';

export interface WaitingRequestsDeps extends RequestContext {
  readonly acks: Pick<WriteAcks, 'cancel' | 'whenAcknowledged'>;
  /** Continues a request that has been queued, and now holds its key. */
  readonly resume: (request: KeyRequest) => void;
  /** The last of a session's requests that held a key has finished. */
  readonly onSessionIdle: (session: Session) => void;
}

/**
 * The result of a step. `run`: the caller continues with the request, and after the last step has
 * it executed locally. `taken`: the request waits or has finished, and the caller must leave it.
 */
export type Decision = 'run' | 'taken';

/**
 * A write of this size keeps its memory reservation until it is acknowledged. The value stays in
 * memory for that long, and too many at once would overflow the replication queues.
 */
const LARGE_WRITE_BYTES = 4096;

/**
 * Invariants:
 *
 * - `KeyRequest.state` moves forward: `new`, `queued`, `waiting`, `finished`, and may skip the
 *   middle two.
 * - A `queued` or `waiting` request has a memory reservation and counts in `#unfinished`. A
 *   request that can be executed at once stays `new`, and leaves nothing here. It goes back to
 *   `queued` only to let earlier requests pass that were routed again.
 * - A client's requests for one key keep their order, except that reads may overtake each other.
 *   The executor orders the requests that never wait. A `waiting` request holds its key, and later
 *   ones queue behind it. The key is released only after the request has been submitted or
 *   responded to, so the next one reaches the executor behind it.
 */
export class WaitingRequests {
  readonly #deps: WaitingRequestsDeps;
  /** The locks of each session that holds a key. A peer orders its own requests, and has none. */
  readonly orders = new Map<Session, KeyOrder<KeyRequest>>();
  #unfinished = 0;

  constructor(deps: WaitingRequestsDeps) {
    this.#deps = deps;
  }

  /** True when no request waits. */
  get idle(): boolean {
    return this.#unfinished === 0;
  }

  /** Whether some of a session's requests are still to be responded to or executed. */
  holdsKeys(session: Session): boolean {
    return this.orders.size > 0 && this.orders.has(session);
  }

  /** Whether a new request would be queued behind earlier ones of its session. */
  mustWait(session: Session, keyHash: number, isRead: boolean): boolean {
    return this.orders.get(session)?.mustWait(keyHash, isRead) ?? false;
  }

  /** Holds a key for relayed requests (`relay.ts`). */
  lock(session: Session, claim: KeyClaim): void {
    this.#orderOf(session).acquire(claim);
  }

  /** Undoes `lock`. The `retries` then run in their order, ahead of the queued requests. */
  unlock(session: Session, claim: KeyClaim, retries: readonly KeyRequest[]): void {
    const order = this.#orderOf(session);
    for (const request of retries.toReversed()) {
      if (!this.reserve(request)) continue;
      request.state = 'queued';
      order.enqueueFirst(request);
    }
    order.markRemote(claim);
    order.release(claim);
    this.#removeIfIdle(session, order);
  }

  /** Reserves memory for a request that has to wait, or responds BUSY. */
  reserve(request: KeyRequest): boolean {
    invariant(request.state === 'new', 'a request reserves memory once');
    const { session } = request;
    request.reservation = MemoryReservation.open(session, request, this.#deps.maxWaitingBytes);
    if (request.reservation === undefined) {
      this.reject(request, STATUS.BUSY);
      return false;
    }
    this.#unfinished++;
    return true;
  }

  /** Must precede any wait: makes the request hold its key. Returns false if it was rejected. */
  beginWait(request: KeyRequest): boolean {
    if (request.state !== 'new') return true;
    if (!this.reserve(request)) return false;
    request.state = 'waiting';
    if (!request.session.isPeer) this.#orderOf(request.session).acquire(request);
    return true;
  }

  #orderOf(session: Session): KeyOrder<KeyRequest> {
    let order = this.orders.get(session);
    if (order === undefined) {
      order = new KeyOrder((request) => {
        invariant(request.state === 'queued', 'only a queued request is given its key');
        request.state = 'waiting';
        if (request.versionCheck !== 'running') this.#deps.resume(request);
      });
      this.orders.set(session, order);
    }
    return order;
  }

  /** Submits requests of one session as one frame. */
  execute(run: readonly KeyRequest[]): void {
    if (run[0] === undefined) return;
    this.#deps.submit(run[0].session, frameOf(run));
    for (const request of run) {
      invariant(request.state === 'waiting', 'a request holds its key until it is submitted');
      if (!request.isRead && request.level !== 'one' && request.length >= LARGE_WRITE_BYTES)
        this.#reserveUntilAcknowledged(request);
      this.finish(request);
    }
  }

  /** Keeps a submitted write's memory reserved until it is acknowledged, but not its key locked. */
  #reserveUntilAcknowledged(request: KeyRequest): void {
    const { session, reservation, keyHash } = request;
    const order = this.orders.get(session);
    request.reservation = undefined;
    if (order !== undefined) order.unacknowledged++;
    const release = (): void => {
      reservation?.close();
      if (order === undefined) return;
      order.unacknowledged--;
      invariant(order.unacknowledged >= 0, 'a large write is released once');
      this.#removeIfIdle(session, order);
    };
    this.#deps.whenExecuted(session, request.deadlineMs, () => {
      if (!this.#deps.acks.whenAcknowledged(session, keyHash, release)) release();
    });
  }

  respond(request: KeyRequest, response: Uint8Array): void {
    const { session, id, isRead } = request;
    // A write that was first routed to this node (`Pipeline.reroute`) may be registered for acks.
    if (!isRead) this.#deps.acks.cancel(session, id);
    this.#deps.deliver(session, response);
    this.finish(request);
  }

  reject(request: KeyRequest, status: number): 'taken' {
    this.respond(request, responseMessage({ id: request.id, opcode: request.opcode, status }));
    return 'taken';
  }

  finish(request: KeyRequest): void {
    const { session, state } = request;
    invariant(state !== 'finished', 'a request finishes once');
    invariant(state !== 'queued', 'a request leaves its queue before it finishes');
    request.state = 'finished';
    if (state !== 'waiting') return;
    request.reservation?.close();
    this.#unfinished--;
    invariant(this.#unfinished >= 0, 'every waiting request is counted');
    const order = this.orders.get(session);
    if (order === undefined) return;
    order.release(request);
    this.#removeIfIdle(session, order);
  }

  #removeIfIdle(session: Session, order: KeyOrder<KeyRequest>): void {
    // Releasing a key can finish further requests, and one of them may have removed this entry.
    if (!order.idle || this.orders.get(session) !== order) return;
    this.orders.delete(session);
    this.#deps.onSessionIdle(session);
  }
}
