/**
 * Scatter-gather for a multi-key call: the batch is split into one sub-batch per node. Requests
 * that a node cannot serve fail over, key by key, to the next owners. Reads that a silent node has
 * not answered are hedged on another node.
 */

import { errorOfStatus, type OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { BATCH_SLICE, type Batch, type BatchCall } from '../batchCall.js';
import type { Call, CallPolicy, RequestSink } from '../call.js';
import { hedgeDelayMs } from '../options.js';
import type { CallRouter } from './callRouter.js';
import { type Peer, RANK } from './peer.js';
import { canFailOverOnError, canFailOverOnStatus, isTransient } from './retryPolicy.js';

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
  #rejected: number[] = [];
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

  get done(): boolean {
    return this.#finished || this.#routedBatch.call.done;
  }

  writeTo(outlet: RequestSink): boolean {
    const end = Math.min(this.#indexes.length, this.#next + BATCH_SLICE);
    while (this.#next < end && outlet.hasCapacity() && !this.done) {
      const index = this.#indexes[this.#next] as number;
      if (this.#routedBatch.isPending(index)) this.#put(outlet, index);
      this.#next++;
    }
    if (this.#next === this.#indexes.length) this.#checkFinished();
    return this.done || this.#next === this.#indexes.length;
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
    if (this.#routedBatch.shouldFailOver(response)) this.#rejected.push(index);
    else this.#routedBatch.accept(index, response);
    this.#checkFinished();
  }

  #checkFinished(): void {
    if (this.#unanswered > 0 || this.#next < this.#indexes.length || this.done) return;
    this.#finished = true;
    this.#routedBatch.retry(this.#rejected, this.#tried);
  }

  fail(error: OrlopError): void {
    if (this.done) return;
    this.#finished = true;
    const pending = this.#indexes.filter((index) => this.#routedBatch.isPending(index));
    if (pending.length === 0) return;
    if (this.#routedBatch.canFailOver(error, this.#unanswered === 0))
      this.#routedBatch.dispatch(pending, this.#tried);
    else this.#routedBatch.call.fail(error);
  }

  /** Moves unsent requests off a stuck node. Sent ones are duplicated only if idempotent. */
  maybeHedge(nowMs: number, silentMs: number): void {
    const routedBatch = this.#routedBatch;
    const { hedgeMs } = routedBatch;
    if (this.#hedged || silentMs < hedgeMs) return;
    if (this.sent && nowMs - this.#startMs < hedgeMs) return;
    const mayMove = (index: number): boolean => routedBatch.canReroute(index, this.#tried);
    const unsent = this.#indexes.slice(this.#next);
    const sent = this.#indexes.slice(0, this.#next);
    const moving = new Set(unsent.filter(mayMove));
    const duplicated = routedBatch.idempotent ? sent.filter(mayMove) : [];
    if (moving.size + duplicated.length === 0) return;
    this.#hedged = true;
    this.#indexes = [...sent, ...unsent.filter((index) => !moving.has(index))];
    routedBatch.dispatch([...duplicated, ...moving], this.#tried);
    this.#checkFinished();
  }
}

/** Routes one multi-key call. */
export class RoutedBatch {
  readonly call: BatchCall<unknown>;
  readonly #router: CallRouter;
  readonly #batch: Batch<unknown>;
  readonly #answered: Uint8Array;
  #lastError: OrlopError | undefined;

  /** `call` must not have sent anything yet. */
  constructor(router: CallRouter, call: BatchCall<unknown>, batch: Batch<unknown>) {
    this.#router = router;
    this.call = call;
    this.#batch = batch;
    this.#answered = new Uint8Array(batch.keys.length);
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
    return this.#router.pick(keys[index], readOnly ? 'read' : 'write', tried);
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
    for (const [peer, group] of scatter(indexes, (index) => this.#peerOf(index, tried))) {
      if (this.call.done) return;
      if (peer === undefined) this.#park(group);
      else peer.dispatcher.submit(new SubBatch(this, group, [...tried, peer], nowMs), nowMs);
    }
  }

  /** Like `dispatch`, for those of the requests that have no response yet. */
  retry(indexes: readonly number[], tried: readonly Peer[]): void {
    const pending = indexes.filter((index) => this.isPending(index));
    if (pending.length > 0) this.dispatch(pending, tried);
  }

  /** For the requests that no node can serve at the moment. */
  #park(indexes: readonly number[]): void {
    const { call } = this;
    const parked = { call, dispatch: () => this.retry(indexes, []), fail: call.fail.bind(call) };
    if (isTransient(this.#lastError)) this.#router.park(parked);
    else call.fail(this.#lastError as OrlopError);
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
