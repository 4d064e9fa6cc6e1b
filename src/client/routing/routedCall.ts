/**
 * Routes a single request, with failover and hedging. It goes to the first healthy owner of its
 * key. If that node is down or rejects the request without applying it, the next owner is tried; so
 * is a read that was in flight. A slow read is hedged on a second owner, and the first response
 * wins (Dean and Barroso, "The Tail at Scale"). A write that was sent may have been applied, so it
 * is resent only with `retryWrites`, and only once its attempt has ended (`writeOrder.ts`).
 */

import type { Key } from '../../protocol/apiTypes.js';
import { isRead, isRoutedWrite } from '../../protocol/commands.js';
import {
  DisconnectedError,
  errorOfStatus,
  OrlopError,
  TimeoutError,
  UnavailableError,
} from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR } from '../../protocol/status.js';
import { NAMESPACE_STRONG, OP_FILL, OP_LEASE, OP_SCAN } from '../../protocol/wire.js';
import type { Call, CallPolicy, RequestSink } from '../calls/call.js';
import type { SingleCall } from '../calls/singleCall.js';
import { hedgeDelayMs } from '../options.js';
import type { CallRouter } from './callRouter.js';
import { type Peer, RANK } from './peer.js';
import { canFailOverOnError, canFailOverOnStatus, isTransient } from './retryPolicy.js';
import type { ParkedCall } from './retryQueue.js';
import { slotOfKey } from './routingTable.js';

/** The share of its timeout that a strong call needs for another attempt. */
const MIN_RETRY_SHARE = 0.3;

const NONE: readonly never[] = [];

/** Most calls have one attempt, and `push` would make room for seventeen. */
const withItem = <T>(items: readonly T[], item: T): readonly T[] =>
  items.length === 0 ? [item] : [...items, item];

/** A lease and its fill take effect only if the key is unchanged, so they need no order. */
function isOrderedWrite({ opcode, namespace }: Request): boolean {
  if (namespace === NAMESPACE_STRONG || opcode === OP_LEASE || opcode === OP_FILL) return false;
  return isRoutedWrite(opcode);
}

/** One attempt at the request, on one node. */
class Attempt implements Call {
  readonly peer: Peer;
  readonly queuedBytes: number;
  sent = false;
  readonly #routedCall: RoutedCall;
  readonly #startMs: number;
  #finished = false;
  #hedged = false;

  constructor(routedCall: RoutedCall, peer: Peer, startMs: number) {
    this.peer = peer;
    this.#routedCall = routedCall;
    this.#startMs = startMs;
    this.queuedBytes = routedCall.call.queuedBytes;
  }

  get deadlineMs(): number {
    return this.#routedCall.call.deadlineMs;
  }

  get timeoutMs(): number {
    return this.#routedCall.call.timeoutMs;
  }

  get policy(): CallPolicy {
    return this.#routedCall.call.policy;
  }

  get done(): boolean {
    return this.#finished || this.#routedCall.call.done;
  }

  get readOnly(): boolean {
    return this.#routedCall.call.readOnly;
  }

  get failFast(): boolean {
    return this.#routedCall.call.failFast;
  }

  keys(): readonly Key[] | undefined {
    return this.#routedCall.call.keys();
  }

  /** Its call was aborted, or settled by another attempt, before this one was sent. */
  onDiscard(): void {
    if (this.#finished || this.sent) return;
    this.#finished = true;
    this.#routedCall.endPending();
  }

  writeTo(outlet: RequestSink): boolean {
    if (this.done) {
      this.onDiscard();
      return true;
    }
    if (!outlet.hasCapacity()) return false;
    outlet.put(this, 0, this.#routedCall.request);
    this.sent = true;
    this.#routedCall.call.sent = true;
    return true;
  }

  settle(_place: number, response: ResponseReader): void {
    this.#finished = true;
    this.#routedCall.onResponse(this, response);
  }

  onRequestEnd(_place: number, status?: number): void {
    this.#routedCall.endPending(status);
  }

  fail(error: OrlopError): void {
    if (this.done) {
      this.onDiscard();
      return;
    }
    this.#finished = true;
    if (!this.sent) this.#routedCall.endPending();
    this.#routedCall.onFailure(this, error);
  }

  maybeHedge(nowMs: number, silentMs: number): void {
    const routedCall = this.#routedCall;
    const { hedgeMs } = routedCall;
    const stuck = silentMs >= hedgeMs;
    routedCall.checkMaster(nowMs);
    if (this.sent) {
      if (this.#hedged || nowMs - this.#startMs < hedgeMs) return;
      if (routedCall.mayHedge(stuck)) this.#hedged = routedCall.hedge(nowMs);
    } else if (stuck && routedCall.healthyPeer() !== undefined) {
      this.#finished = true;
      routedCall.move(this, nowMs);
    }
  }
}

/** Tracks the attempts of one request until it settles. */
export class RoutedCall implements ParkedCall {
  readonly call: SingleCall<unknown>;
  readonly request: Request;
  readonly sequence: number;
  /** The hash slot, for a write that keeps its order. It has one attempt at a time. */
  readonly #slot: number | undefined;
  /** The key's master when the call began, for `onMasterLost`. */
  readonly #master: Peer | undefined;
  readonly #router: CallRouter;
  #tried: readonly Peer[] = NONE;
  #attempts: readonly Attempt[] = NONE;
  /** A finished attempt may have been applied. */
  #outcomeUnknown = false;
  #lastError: OrlopError | undefined;

  /** `call` must not have been sent yet. */
  constructor(router: CallRouter, call: SingleCall<unknown>, request: Request) {
    this.#router = router;
    this.call = call;
    this.request = request;
    request.level = call.policy.level;
    // The request may be resent after the caller has modified its buffers.
    call.copyArguments();
    this.sequence = router.order.nextSequence();
    this.#slot = isOrderedWrite(request) ? slotOfKey(this.#key) : undefined;
    const { onMasterLost, database } = call.policy;
    this.#master = onMasterLost && router.firstOwner(this.#key, 'write', database);
  }

  get #key(): Key {
    return this.request.key ?? '';
  }

  writtenKeys(): readonly Key[] {
    return this.#slot === undefined ? [] : [this.#key];
  }

  get hedgeMs(): number {
    return hedgeDelayMs(this.#router.context.hedgeMs, this.call.timeoutMs);
  }

  /** Tries the next eligible node, or parks the call if there is none. */
  dispatch(nowMs: number): void {
    const peer = this.#nextPeer();
    if (this.#mustWait(peer)) this.#router.defer(this);
    else if (peer !== undefined) this.#attempt(peer, nowMs);
    else if (this.#attempts.length === 0) this.#parkOrFail();
  }

  /** A read also stays behind a waiting write of its key. */
  #mustWait(peer: Peer | undefined): boolean {
    const { order } = this.#router;
    const follows = order.followsWaitingWrite(this.#key, this.sequence);
    if (this.#slot !== undefined)
      return follows || (peer !== undefined && order.isPendingElsewhere(this.#slot, peer));
    return follows && isRead(this.request.opcode) && this.#attempts.length === 0;
  }

  /** The attempt was given up before it was sent, or is no longer in flight. */
  endPending(status?: number): void {
    if (this.#slot === undefined) return;
    const { order } = this.#router;
    order.endPending(this.#slot);
    if (status !== undefined) order.recordResponse(this.#key, this.sequence, status);
  }

  #nextPeer(): Peer | undefined {
    const { key, opcode, namespace } = this.request;
    const intent = namespace === NAMESPACE_STRONG ? 'strong' : isRead(opcode) ? 'read' : 'write';
    const { policy } = this.call;
    const peer = this.#router.pick(
      key,
      policy.intent ?? intent,
      this.#tried,
      this.#slot,
      policy.database,
    );
    if (!this.call.failFast || peer === undefined) return peer;
    return peer.rank < RANK.reconnecting ? peer : undefined;
  }

  #attempt(peer: Peer, nowMs: number): void {
    this.#tried = withItem(this.#tried, peer);
    this.call.policy.onAttempt?.(peer.id);
    const attempt = new Attempt(this, peer, nowMs);
    this.#attempts = withItem(this.#attempts, attempt);
    if (this.#slot !== undefined) this.#router.order.addPending(this.#slot, peer);
    peer.dispatcher.submit(attempt, nowMs);
  }

  #remove(attempt: Attempt): void {
    const attempts = this.#attempts;
    const isOnly = attempts.length === 1 && attempts[0] === attempt;
    this.#attempts = isOnly ? NONE : attempts.filter((other) => other !== attempt);
  }

  #parkOrFail(): void {
    if (!isTransient(this.#lastError)) {
      this.#reject(this.#lastError as OrlopError);
      return;
    }
    this.#tried = NONE;
    this.#router.park(this);
  }

  checkMaster(nowMs: number): void {
    const { policy, deadlineMs, timeoutMs } = this.call;
    if (this.#master === undefined) return;
    const waitedMs = nowMs - (deadlineMs - timeoutMs);
    if (this.#router.hasLost(this.#master, waitedMs)) policy.onMasterLost?.();
  }

  /** Whether the request may be sent to a second node while it is in flight on the first. */
  mayHedge(stuck: boolean): boolean {
    if (isRead(this.request.opcode)) return true;
    return stuck && this.call.policy.idempotent && this.#slot === undefined;
  }

  /** The next node to try, if it is healthy. */
  healthyPeer(): Peer | undefined {
    if (this.#router.order.followsWaitingWrite(this.#key, this.sequence) && this.call.readOnly)
      return undefined;
    const peer = this.#nextPeer();
    return peer !== undefined && peer.rank <= RANK.connecting ? peer : undefined;
  }

  /** Starts an additional attempt; false if no other node is healthy. */
  hedge(nowMs: number): boolean {
    const peer = this.healthyPeer();
    if (peer !== undefined) this.#attempt(peer, nowMs);
    return peer !== undefined;
  }

  /** Replaces an unsent attempt. */
  move(attempt: Attempt, nowMs: number): void {
    this.#remove(attempt);
    this.endPending();
    this.dispatch(nowMs);
  }

  /** Handles the response to an attempt. */
  onResponse(attempt: Attempt, response: ResponseReader): void {
    this.#remove(attempt);
    if (this.call.done) return;
    const { status } = response;
    if (canFailOverOnStatus(status, this.call.policy.idempotent)) {
      this.#lastError = errorOfStatus(status);
      this.#outcomeUnknown ||= this.#lastError.outcome === 'unknown';
      if (this.#isTooLateToRetry) this.#reject(this.#lastError);
      else this.dispatch(this.#router.nowMs());
    } else if (status >= FIRST_ERROR && this.#mayBeApplied) this.#reject(errorOfStatus(status));
    else {
      if (this.#lastError instanceof UnavailableError) this.#rememberLeader(attempt.peer);
      this.call.settle(0, response);
    }
  }

  /** Voters are tried in the order in which they prefer to lead, so the first to serve leads. */
  #rememberLeader(peer: Peer): void {
    const { key, namespace, opcode } = this.request;
    // The key of a scan is a prefix, which does not select the shard.
    if (namespace === NAMESPACE_STRONG && key !== undefined && opcode !== OP_SCAN)
      this.#router.rememberLeader(key, peer);
  }

  /** A node may wait for a leader before it refuses a strong request: a late attempt times out. */
  get #isTooLateToRetry(): boolean {
    if (this.request.namespace !== NAMESPACE_STRONG || this.#attempts.length > 0) return false;
    return this.call.deadlineMs - this.#router.nowMs() < this.call.timeoutMs * MIN_RETRY_SHARE;
  }

  /** Whether a write may have been applied by an earlier or concurrent attempt. */
  get #mayBeApplied(): boolean {
    if (isRead(this.request.opcode)) return false;
    return this.#outcomeUnknown || this.#attempts.some(({ sent }) => sent);
  }

  /** Handles the failure of an attempt. */
  onFailure(attempt: Attempt, error: OrlopError): void {
    this.#remove(attempt);
    // The nodes that the call was hedged on have missed the deadline too.
    if (error instanceof TimeoutError) {
      for (const { peer } of this.#attempts) peer.dispatcher.recordTimeout();
    }
    const { idempotent } = this.call.policy;
    if (!canFailOverOnError(error, idempotent) || this.#router.closed) {
      this.#reject(error);
      return;
    }
    this.#outcomeUnknown ||= error.outcome === 'unknown';
    this.#lastError = error;
    this.dispatch(this.#router.nowMs());
  }

  /** Fails the parked call, because it timed out or cannot wait any longer. */
  fail(error: OrlopError): void {
    this.#reject(this.#lastError instanceof UnavailableError ? this.#lastError : error);
  }

  #reject(error: OrlopError): void {
    if (!this.#mayBeApplied || error.outcome === 'unknown') {
      this.call.fail(error);
      return;
    }
    // Copy the error: it may be shared with calls that were never sent.
    const { code, message } = error;
    const details = { outcome: 'unknown', cause: error } as const;
    if (error instanceof TimeoutError) this.call.fail(new TimeoutError(message, details));
    else if (error instanceof DisconnectedError) {
      this.call.fail(new DisconnectedError(message, details));
    } else this.call.fail(new OrlopError(code, message, details));
  }
}
