/**
 * Scatter-gather for a multi-key call: the batch is split into one sub-batch per node. Requests
 * that a node cannot serve fail over, key by key, to the next owners. Reads that a silent node has
 * not answered are hedged on another node. Writes keep their order (`writeOrder.ts`).
 */

import type { Key } from '../../protocol/apiTypes.js';
import { errorOfStatus, type OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { BATCH_SLICE, type Batch, type BatchCall } from '../calls/batchCall.js';
import type { Call, CallPolicy, RequestSink } from '../calls/call.js';
import { hedgeDelayMs } from '../options.js';
import type { CallRouter } from './callRouter.js';
import { type Peer, RANK } from './peer.js';
import { canFailOverOnError, canFailOverOnStatus, isTransient } from './retryPolicy.js';
import type { ParkedCall } from './retryQueue.js';
import { slotOfKey } from './routingTable.js';

/** In place of a node, for a request that must wait for other writes. */
const WAIT = 'wait';
/** In place of the index of a request that its node has rejected. */
const REJECTED = -1;

/** Groups request indexes by target node, preserving their order. */
export function scatter<N>(
  indexes: Iterable<number>,
  nodeOf: (index: number) => N,
): Map<N, number[]> {
  const byNode = new Map<N, number[]>();
  for (const index of indexes) {
    const node = nodeOf(index);
    const known = byNode.get(node);
    if (known === undefined) byNode.set(node, [index]);
    else known.push(index);
  }
  return byNode;
}

/** The requests of a batch that go to one node. */
class SubBatch implements Call {
  readonly queuedBytes = 0;
  sent = false;
  readonly #routedBatch: RoutedBatch;
  readonly #tried: readonly Peer[];
  readonly #startMs: number;
  #indexes: number[];
  /** The position in `#indexes` of the next request to write. */
  #next = 0;
  #unanswered = 0;
  #rejected: ParkedRequests | undefined;
  #finished = false;
  #hedged = false;

  constructor(
    routedBatch: RoutedBatch,
    indexes: number[],
    tried: readonly Peer[],
    startMs: number,
  ) {
    this.#routedBatch = routedBatch;
    this.#indexes = indexes;
    this.#tried = tried;
    this.#startMs = startMs;
  }

  get deadlineMs(): number {
    return this.#routedBatch.call.deadlineMs;
  }

  get timeoutMs(): number {
    return this.#routedBatch.call.timeoutMs;
  }

  get policy(): CallPolicy {
    return this.#routedBatch.call.policy;
  }

  get readOnly(): boolean {
    return this.#routedBatch.readOnly;
  }

  get done(): boolean {
    return this.#finished || this.#routedBatch.call.done;
  }

  keys(): readonly Key[] {
    return this.#routedBatch.call.keys();
  }

  writeTo(outlet: RequestSink): boolean {
    const end = Math.min(this.#indexes.length, this.#next + BATCH_SLICE);
    while (this.#next < end && outlet.hasCapacity() && !this.done) {
      const index = this.#indexes[this.#next] as number;
      if (this.#routedBatch.isPending(index)) this.#put(outlet, index);
      this.#next++;
    }
    if (this.done) this.onDiscard();
    return this.#next === this.#indexes.length;
  }

  /** Gives up the requests that have not been written. */
  onDiscard(): void {
    while (this.#next < this.#indexes.length)
      this.#routedBatch.endPending(this.#indexes[this.#next++] as number);
  }

  onRequestEnd(at: number, status?: number): void {
    this.#routedBatch.endPending(this.#indexes[at] as number, status);
  }

  #put(outlet: RequestSink, index: number): void {
    outlet.put(this, this.#next, this.#routedBatch.request(index));
    this.sent = true;
    this.#routedBatch.call.sent = true;
    this.#unanswered++;
  }

  settle(at: number, response: ResponseReader): void {
    this.#unanswered--;
    const index = this.#indexes[at] as number;
    if (this.#routedBatch.shouldFailOver(response)) {
      this.#indexes[at] = REJECTED;
      this.#rejected = this.#routedBatch.retryLater(index, this.#tried, this.#rejected);
    } else this.#routedBatch.accept(index, response);
    if (this.#unanswered === 0) this.#rejected?.dispatch();
  }

  fail(error: OrlopError): void {
    if (this.done) return;
    this.#finished = true;
    this.onDiscard();
    const pending = this.#indexes.filter((index) => this.#routedBatch.isPending(index));
    if (pending.length === 0) return;
    if (this.#routedBatch.canFailOver(error, this.#unanswered === 0))
      this.#routedBatch.dispatch(pending, this.#tried);
    else this.#routedBatch.call.fail(error);
  }

  /** Moves unsent requests off a stuck node. Sent ones are duplicated only if they read. */
  maybeHedge(nowMs: number, silentMs: number): void {
    const routedBatch = this.#routedBatch;
    const { hedgeMs } = routedBatch;
    if (this.#hedged || silentMs < hedgeMs) return;
    if (this.sent && nowMs - this.#startMs < hedgeMs) return;
    const mayMove = (index: number): boolean => routedBatch.canReroute(index, this.#tried);
    const unsent = this.#indexes.slice(this.#next);
    const sent = this.#indexes.slice(0, this.#next);
    const moving = new Set(unsent.filter(mayMove));
    const duplicated = routedBatch.readOnly ? sent.filter(mayMove) : [];
    if (moving.size + duplicated.length === 0) return;
    this.#hedged = true;
    this.#indexes = [...sent, ...unsent.filter((index) => !moving.has(index))];
    for (const index of moving) routedBatch.endPending(index);
    routedBatch.dispatch([...duplicated, ...moving], this.#tried);
  }
}

/** Requests of a batch that wait in the retry queue. More may join until they are dispatched. */
class ParkedRequests implements ParkedCall {
  readonly call: Call;
  readonly sequence: number;
  readonly indexes: number[];
  isDispatched = false;
  readonly #routedBatch: RoutedBatch;
  readonly #tried: readonly Peer[];

  constructor(routedBatch: RoutedBatch, indexes: number[], tried: readonly Peer[]) {
    this.call = routedBatch.call;
    this.sequence = routedBatch.sequence;
    this.indexes = indexes;
    this.#routedBatch = routedBatch;
    this.#tried = tried;
  }

  writtenKeys(): readonly Key[] {
    const routedBatch = this.#routedBatch;
    return routedBatch.readOnly ? [] : this.indexes.map((index) => routedBatch.keyAt(index));
  }

  dispatch(): void {
    this.isDispatched = true;
    const pending = this.indexes.splice(0).filter((index) => this.#routedBatch.isPending(index));
    this.#routedBatch.dispatch(pending, this.#tried);
  }

  fail(error: OrlopError): void {
    if (!this.isDispatched) this.call.fail(error);
  }
}

/** Routes one multi-key call. */
export class RoutedBatch {
  readonly call: BatchCall<unknown>;
  readonly #router: CallRouter;
  readonly #batch: Batch<unknown>;
  readonly sequence: number;
  readonly #answered: Uint8Array;
  /** The hash slot of each key, if the batch writes. */
  readonly #slots: Uint16Array | undefined;
  #lastError: OrlopError | undefined;

  /** `call` must not have sent anything yet. */
  constructor(router: CallRouter, call: BatchCall<unknown>, batch: Batch<unknown>) {
    this.#router = router;
    this.call = call;
    this.#batch = batch;
    this.#answered = new Uint8Array(batch.keys.length);
    this.sequence = router.order.nextSequence();
    if (batch.readOnly) return;
    this.#slots = new Uint16Array(batch.keys.length);
    for (let n = 0; n < batch.keys.length; n++) this.#slots[n] = slotOfKey(this.keyAt(n));
  }

  get readOnly(): boolean {
    return this.#batch.readOnly;
  }

  keyAt(index: number): Key {
    return this.#batch.keys[index] as Key;
  }

  get hedgeMs(): number {
    return hedgeDelayMs(this.#router.context.hedgeMs, this.call.timeoutMs);
  }

  /** Whether requests may be resent even if they may have run. */
  get idempotent(): boolean {
    return this.call.policy.idempotent;
  }

  #peerOf(index: number, tried: readonly Peer[]): Peer | undefined {
    const { keys, readOnly } = this.#batch;
    return this.#router.pick(
      keys[index],
      readOnly ? 'read' : 'write',
      tried,
      this.#slots?.[index],
      this.call.policy.database,
    );
  }

  /** A read also stays behind a waiting write of its key. */
  #targetOf(index: number, tried: readonly Peer[]): Peer | typeof WAIT | undefined {
    const { order } = this.#router;
    const slot = this.#slots?.[index];
    if (order.followsWaitingWrite(this.keyAt(index), this.sequence)) return WAIT;
    const peer = this.#peerOf(index, tried);
    if (slot === undefined || peer === undefined) return peer;
    return order.isPendingElsewhere(slot, peer) ? WAIT : peer;
  }

  /** A request was given up before it was sent, or is no longer in flight. */
  endPending(index: number, status?: number): void {
    const slot = this.#slots?.[index];
    if (slot === undefined) return;
    const { order } = this.#router;
    order.endPending(slot);
    if (status !== undefined) order.recordResponse(this.keyAt(index), this.sequence, status);
  }

  /** Whether a request is unanswered and an untried node is healthy. */
  canReroute(index: number, tried: readonly Peer[]): boolean {
    if (!this.isPending(index)) return false;
    return (this.#peerOf(index, tried)?.rank ?? RANK.down) <= RANK.connecting;
  }

  /** Dispatches all requests. */
  start(): void {
    this.dispatch(this.#answered.keys(), []);
  }

  /** Dispatches requests to nodes that are not in `tried`. */
  dispatch(indexes: Iterable<number>, tried: readonly Peer[]): void {
    const nowMs = this.#router.nowMs();
    for (const [peer, group] of scatter(indexes, (index) => this.#targetOf(index, tried))) {
      if (this.call.done) return;
      if (peer === undefined) this.#park(group);
      else if (peer === WAIT) this.#router.defer(new ParkedRequests(this, group, tried));
      else this.#submit(peer, group, tried, nowMs);
    }
  }

  #submit(peer: Peer, indexes: number[], tried: readonly Peer[], nowMs: number): void {
    const slots = this.#slots;
    const { order } = this.#router;
    if (slots) for (const index of indexes) order.addPending(slots[index] as number, peer);
    peer.dispatcher.submit(new SubBatch(this, indexes, [...tried, peer], nowMs), nowMs);
  }

  /** Parks a rejected request, together with `earlier` ones if they still wait. */
  retryLater(index: number, tried: readonly Peer[], earlier?: ParkedRequests): ParkedRequests {
    if (earlier === undefined || earlier.isDispatched) {
      const parked = new ParkedRequests(this, [index], tried);
      this.#router.defer(parked);
      return parked;
    }
    earlier.indexes.push(index);
    if (!this.readOnly) this.#router.order.addWaiting(this.keyAt(index), earlier);
    return earlier;
  }

  /** For the requests that no node can serve at the moment. */
  #park(indexes: number[]): void {
    if (isTransient(this.#lastError)) this.#router.park(new ParkedRequests(this, indexes, []));
    else this.call.fail(this.#lastError as OrlopError);
  }

  /** Whether a request has no response yet. */
  isPending(index: number): boolean {
    return this.#answered[index] === 0;
  }

  /** The request at `index`, valid until the next call. */
  request(index: number): Request {
    const request = this.#batch.request(index);
    request.level = this.call.policy.level;
    return request;
  }

  /** Whether to retry on another node instead of accepting this response. Records the error. */
  shouldFailOver(response: ResponseReader): boolean {
    if (!canFailOverOnStatus(response.status, this.idempotent)) return false;
    this.#lastError = errorOfStatus(response.status);
    return true;
  }

  /** Whether to retry on another node after `error`; `unsent` if no request is in flight. */
  canFailOver(error: OrlopError, unsent: boolean): boolean {
    this.#lastError = error;
    return !this.#router.closed && canFailOverOnError(error, unsent || this.idempotent);
  }

  /** Delivers a response; only the first one for each index counts. */
  accept(index: number, response: ResponseReader): void {
    if (this.#answered[index] !== 0 || this.call.done) return;
    this.#answered[index] = 1;
    this.call.settle(index, response);
  }
}
