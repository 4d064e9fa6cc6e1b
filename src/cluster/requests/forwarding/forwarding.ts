/**
 * Forwards a client's request to the node that must execute it, and relays the response. This is
 * the general path; most requests take `relay.ts`.
 *
 * The executing node may lack the client's earlier writes, and this node would lack the forwarded
 * one, because replication is asynchronous. A forwarded write therefore has up to four steps:
 *
 * 1. If this node is an owner too, it gives the master its copy of the key.
 * 2. With a read-your-writes token, it waits for the target's clock to pass the token's writes.
 * 3. It forwards the write.
 * 4. If this node is an owner too, it fetches the result, which the client's next read finds here.
 *    The result of an edit may be a large collection, so it first waits for replication.
 *
 * A READ_CALL takes the first three, because it runs on the master too.
 */

import { invariant } from '../../../base/invariant.js';
import { versionTimeMs } from '../../../base/versionTime.js';
import { responseWithId } from '../../../pipeline/stages/responses.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../../protocol/status.js';
import type { Member } from '../../../topology/topology.js';
import { CLOCK_REQUEST } from '../../replication/clockMonitor.js';
import { decodeReplicaResponse, peekRequest } from '../../replication/replicaRequests.js';
import { decodeWatermarkResponse } from '../../replication/watermarkCheck.js';
import type { PendingRequest } from '../../transport/forwarder.js';
import type { Delivery } from '../delivery/delivery.js';
import { latestTimeMs, skewDelayMs } from '../delivery/readYourWrites.js';
import type { KeyRequest } from '../keyRequest.js';
import { canReach, type PeerHealth } from '../peerHealth.js';
import { mayUseElements, sendTo, syncKey } from '../quorum/keySync.js';
import type { RequestContext } from '../requestContext.js';
import type { FailoverRouting, Targets } from '../routing/failoverRouting.js';
import { sendWithFailover } from './hedgedRequest.js';
import { forwardRequest } from './indirect.js';
import { hasUnknownOutcome, isNotServing, isRefusal } from './lostResponse.js';

/** Exactly one of the four callbacks is called for each request. */
export interface ForwardingDeps extends RequestContext {
  readonly delivery: Pick<Delivery, 'confirm' | 'sendCheck'>;
  readonly health: Pick<PeerHealth, 'maySendTo'>;
  readonly failover: FailoverRouting;
  readonly respond: (request: KeyRequest, response: Uint8Array) => void;
  readonly reject: (request: KeyRequest, status: number) => void;
  /** The request has had no effect, and its key may be about to get another master. */
  readonly retry: (request: KeyRequest) => void;
  /** The next target is this node. */
  readonly runLocally: (request: KeyRequest) => void;
}

/** A forwarded read that takes this long is also sent to the next owner. */
export const HEDGE_MS = 250;
/** The longest time for which a response waits until this node has fetched the result. */
const FETCH_RESULT_MS = 250;

export class Forwarding {
  readonly #deps: ForwardingDeps;

  constructor(deps: ForwardingDeps) {
    this.#deps = deps;
  }

  /** Forwards to the first target that can respond; reads are hedged. */
  start(request: KeyRequest, { members: targets, areCopies = false }: Targets): void {
    invariant(targets.length > 0, 'a forwarded request has a target');
    const { clock, timers, failover, retry } = this.#deps;
    const { isRead, deadlineMs } = request;
    const mayReadAnyOwner = isRead && !request.routesToMaster;
    let isUnsent = false;
    const send = (target: Member, done: PendingRequest['callback']): void => {
      let isDone = false;
      const callback: PendingRequest['callback'] = (response, wasUnsent = false) => {
        if (isDone) return;
        isDone = true;
        isUnsent = wasUnsent;
        done(response);
      };
      // A read that is given up needlessly could be too slow each time.
      const onSlow = (): void => {
        if (isRead && targets.length === 1 && !areCopies)
          if (failover.copyFor(request.session, request, target)) callback(undefined);
      };
      const waitsForBusyPeer = request.waitsLikeRedis;
      const pending = { id: 0, deadlineMs, waitsForBusyPeer, callback, onSlow };
      this.#send(request, target, areCopies, pending);
    };
    sendWithFailover({
      targets,
      timers,
      hedgeMs: mayReadAnyOwner ? HEDGE_MS : undefined,
      isOverdue: request.isOverdue,
      send,
      shouldRetry: (response) => {
        const isAwaited = request.session.isOpen && clock.monotonicMs() < deadlineMs;
        return (response ? isRefusal(response.status) : mayReadAnyOwner) && isAwaited;
      },
      done: (response, target) => {
        if (response === undefined) this.#onUnanswered(request, isUnsent);
        else if (isNotServing(response.status)) retry(request);
        else this.#relay(request, target, response);
      },
    });
  }

  #send(request: KeyRequest, target: Member, isForCopy: boolean, pending: PendingRequest): void {
    invariant(request.state === 'waiting', 'a request holds its key while it is forwarded');
    const { view, clock, health, runLocally, reject } = this.#deps;
    const { bytes, deadlineMs, session } = request;
    const usesOnlyMaster = session.routesToMaster && session.tokenState === undefined;
    const routesToMaster = request.routesToMaster && !isForCopy;
    const send = (): void => forwardRequest(this.#deps, target, { bytes, routesToMaster }, pending);
    if (target.id === view.self && request.writtenBeforeMs === undefined) runLocally(request);
    else if (target.id === view.self) this.#deps.callLocal(bytes, pending.callback);
    else if (request.isPlainRead || (request.isRead && usesOnlyMaster)) send();
    else {
      const prepare = (): void =>
        this.#shareCopy(request, target, () =>
          this.#awaitTargetClock(request, target, () => {
            if (clock.monotonicMs() >= deadlineMs) reject(request, STATUS.TIMEOUT);
            // The steps so far have waited for the target, and may have found it failed.
            else if (!health.maySendTo(target)) pending.callback(undefined, true);
            else send();
          }),
        );
      if (session.choosesOwners && !request.isRead) this.#probe(target, pending, prepare);
      else prepare();
    }
  }

  /**
   * A client that chooses its owners has found the master unreachable. If it hangs, a write that is
   * sent to it has an unknown outcome, whereas one that is held back can run on another owner.
   */
  #probe(target: Member, pending: PendingRequest, proceed: () => void): void {
    const { forwarder } = this.#deps;
    let isDone = false;
    const callback = (response?: ResponseReader): void => {
      if (isDone) return;
      isDone = true;
      if (response === undefined) pending.callback(undefined, true);
      else proceed();
    };
    const probe = { id: 0, deadlineMs: pending.deadlineMs, callback, onSlow: () => callback() };
    if (canReach(this.#deps, target)) forwarder.send(target, CLOCK_REQUEST, probe);
    else proceed();
  }

  /** Step 1: gives the target this node's copy. If that fails, the write still runs. */
  #shareCopy(request: KeyRequest, target: Member, done: () => void): void {
    const { view, progress } = this.#deps;
    // A replica has no writes of its own, and a recovering node may have keys that were deleted.
    if (view.hasPrimaries || progress.replicaState.isRecovering) done();
    else this.#sync(request, target, target.id, request.deadlineMs, done);
  }

  /** Step 2: waits until the target's clock has passed the writes of the session's token. */
  #awaitTargetClock(request: KeyRequest, target: Member, done: () => void): void {
    const { view, progress, forwarder, clock, timers, reject } = this.#deps;
    const { watermarks = [] } = request.session.tokenState?.token ?? {};
    const timeMs = latestTimeMs(watermarks.filter(({ id }) => id !== target.id));
    const isPastOnAllClocks =
      timeMs === 0 || timeMs + 2 * progress.clocks.maxSkewMs < clock.nowMs();
    if (view.hasPrimaries || isPastOnAllClocks) {
      done();
      return;
    }
    forwarder.request(target, CLOCK_REQUEST, request.deadlineMs, (response) => {
      const targetMs = response?.version();
      if (targetMs === undefined) reject(request, STATUS.UNAVAILABLE);
      else {
        const delayMs = skewDelayMs(progress, timeMs, Number(targetMs));
        if (delayMs === 0) done();
        else timers.after(delayMs, done);
      }
    });
  }

  /** Compares this node's copy with that of `other`, and updates the node `to` if it is behind. */
  #sync(
    request: KeyRequest,
    other: Member,
    to: string,
    deadlineMs: number,
    done: () => void,
  ): void {
    const self = this.#ownerToSync(request);
    if (self === undefined) done();
    else {
      const groups = [[self, other]];
      syncKey(this.#deps, { request, groups, level: 'all', target: to, deadlineMs }, done);
    }
  }

  /** This node, if steps 1 and 4 apply to its copy of the key. */
  #ownerToSync({ key, session }: KeyRequest): Member | undefined {
    const { view, progress } = this.#deps;
    // A session that runs everything on the master neither writes nor reads this node's copy.
    if (session.routesToMaster || view.isDurable(key)) return undefined;
    // Peers reject the versions of a node with a wrong clock, and it rejects theirs. One that is
    // read-only serves no reads, and may have an old topology.
    return view.holds(key) && !progress.cannotWrite ? view.memberOf(view.self) : undefined;
  }

  #relay(request: KeyRequest, target: Member, response: ResponseReader): void {
    const { failover, respond } = this.#deps;
    const relayed = responseWithId(request.id, response);
    if (!request.isRead && !isRefusal(response.status)) {
      failover.onWrite(request, target);
      request.session.onWrittenBy(target.id);
    }
    if (response.status >= FIRST_ERROR || !request.session.isOpen) respond(request, relayed);
    else if (request.isRead) this.#respondIfOld(request, target, relayed);
    else this.#fetchResult(request, target, () => this.#recordWatermark(request, target, relayed));
  }

  /** Checks `writtenBeforeMs`. A key's version only grows, so the read has seen no later one. */
  #respondIfOld(request: KeyRequest, { id }: Member, response: Uint8Array): void {
    const { respond, reject } = this.#deps;
    const { key, deadlineMs, writtenBeforeMs } = request;
    if (writtenBeforeMs === undefined) {
      respond(request, response);
      return;
    }
    sendTo(this.#deps, id, peekRequest(key, false), deadlineMs, (peeked) => {
      const copy = peeked && decodeReplicaResponse(id, peeked);
      if (copy && versionTimeMs(copy.version ?? 0n) < writtenBeforeMs) respond(request, response);
      else reject(request, STATUS.UNAVAILABLE);
    });
  }

  /** Step 4: brings this node's copy up to date with the forwarded write. */
  #fetchResult(request: KeyRequest, target: Member, done: () => void): void {
    const { view, clock, delivery } = this.#deps;
    const deadlineMs = clock.monotonicMs() + FETCH_RESULT_MS;
    const fetch = (): void => this.#sync(request, target, view.self, deadlineMs, done);
    // A chain acknowledges a write only when the node that serves its reads has it.
    if (view.rules.acks === 'allInSync') done();
    else if (!mayUseElements(request) || this.#ownerToSync(request) === undefined) fetch();
    else {
      const question = { writer: target.id, holder: view.self, timeoutMs: FETCH_RESULT_MS };
      delivery.confirm(question, (verdict) => (verdict === 'met' ? done() : fetch()));
    }
  }

  /** With a token, fetches the watermark of the write before responding. */
  #recordWatermark(request: KeyRequest, target: Member, response: Uint8Array): void {
    const { delivery, respond, reject } = this.#deps;
    const { tokenState } = request.session;
    if (tokenState === undefined) {
      respond(request, response);
      return;
    }
    // A failure fails the write, so the target has until that write's deadline.
    delivery.sendCheck(target, undefined, request.deadlineMs, (checked) => {
      const watermark = checked && decodeWatermarkResponse(checked)?.current;
      if (watermark === undefined) reject(request, STATUS.OUTCOME_UNKNOWN);
      else {
        tokenState.unsent.record(watermark);
        tokenState.token.record(watermark);
        respond(request, response);
      }
    });
  }

  #onUnanswered(request: KeyRequest, isUnsent: boolean): void {
    const { clock, reject, retry } = this.#deps;
    if (hasUnknownOutcome(this.#deps, request.bytes, isUnsent))
      reject(request, STATUS.OUTCOME_UNKNOWN);
    else if (clock.monotonicMs() >= request.deadlineMs) reject(request, STATUS.TIMEOUT);
    else retry(request);
  }
}
