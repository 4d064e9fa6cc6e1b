/** A multi-key call: many requests that settle one promise. */

import { Fifo } from '../../base/fifo.js';
import type { Key } from '../../protocol/apiTypes.js';
import { type OrlopError, withUnknownOutcome } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { type Call, type CallPolicy, countFailure, type RequestSink } from './call.js';

/** The requests of a multi-key call, and the accumulator of its result. */
export interface Batch<T> {
  /** The key of each request; at least one. */
  readonly keys: readonly Key[];
  readonly opcode: number;
  /** Whether the batch is read-only. */
  readonly readOnly: boolean;
  /** The request at `index`. It is consumed before the next call, so the object may be reused. */
  request(index: number): Request;
  /** Builds all requests of a batch of writes now; `request` then returns these objects. */
  buildAll?(): readonly Request[];
  /** Records the response for `index`, or throws the error for its status. */
  accept(index: number, response: ResponseReader): void;
  /** The result, once all responses have been accepted. */
  result(): T;
}

/**
 * Maximum number of requests that a batch writes before yielding to other calls, so that a huge
 * batch cannot starve a single get. Writes yield only to reads of other keys.
 */
export const BATCH_SLICE = 4096;

/** Runs a batch. Requests are encoded lazily, as the in-flight limits allow. */
export class BatchCall<T> implements Call {
  readonly deadlineMs: number;
  readonly timeoutMs: number;
  done = false;
  sent = false;
  readonly queuedBytes = 0;
  readonly policy: CallPolicy;
  #batch: Batch<T> | undefined;
  #next = 0;
  /** Indexes to send again after a lost connection. */
  readonly #retries = new Fifo<number>();
  #unanswered: number;
  readonly #resolve: (result: T) => void;
  readonly #reject: (error: unknown) => void;

  constructor(
    batch: Batch<T>,
    deadlineMs: number,
    timeoutMs: number,
    policy: CallPolicy,
    resolve: (result: T) => void,
    reject: (error: unknown) => void,
  ) {
    this.#batch = batch;
    this.#unanswered = batch.keys.length;
    this.deadlineMs = deadlineMs;
    this.timeoutMs = timeoutMs;
    this.policy = policy;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /** The batch, or undefined once the call has settled. */
  get batch(): Batch<T> | undefined {
    return this.#batch;
  }

  get readOnly(): boolean {
    return this.#batch?.readOnly ?? true;
  }

  keys(): readonly Key[] {
    return this.#batch?.keys ?? [];
  }

  requests(): readonly Request[] {
    return this.#batch?.buildAll?.() ?? [];
  }

  writeTo(outlet: RequestSink): boolean {
    const batch = this.#batch;
    if (batch === undefined) return true;
    const count = batch.keys.length;
    for (let n = 0; n < BATCH_SLICE && this.#index() < count && outlet.hasCapacity(); n++) {
      const request = batch.request(this.#index());
      request.level = this.policy.level;
      outlet.put(this, this.#index(), request);
      if (this.#retries.shift() === undefined) this.#next++;
      this.sent = true;
    }
    return this.#index() === count;
  }

  /** The next index to send, or the number of keys if there is none. */
  #index(): number {
    return this.#retries.peek() ?? this.#next;
  }

  settle(index: number, response: ResponseReader): void {
    const batch = this.#batch;
    if (batch === undefined) return;
    try {
      batch.accept(index, response);
      if (--this.#unanswered > 0) return;
      this.done = true;
      this.#batch = undefined;
      this.#resolve(batch.result());
    } catch (error) {
      this.#abort(error);
    }
  }

  /** The error concerns one request, but others in the batch may have been applied. */
  #abort(error: unknown): void {
    this.done = true;
    this.#batch = undefined;
    countFailure(this.policy, error);
    this.#reject(this.sent ? withUnknownOutcome(error) : error);
  }

  fail(error: OrlopError): void {
    if (!this.done) this.#abort(error);
  }

  requeue(index: number, executed: boolean): boolean {
    if (this.done || (executed && !this.policy.idempotent)) return false;
    this.#retries.push(index);
    return true;
  }
}
