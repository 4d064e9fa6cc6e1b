/**
 * A call of `getOrSet` or `getOrSetMany` that needs more than a plain GET. It has what its keys
 * share: the result, the timer of the `hardTimeout`, and the caller's asynchronous context.
 *
 * A key that waits is woken by the code of another call. It goes on only in a promise's callback
 * that its own call has registered, or its loader would see another request's `AsyncLocalStorage`.
 */
import { withResolvers } from '../base/promises.js';
import type { Timer } from '../base/timers.js';
import type { Codec } from '../protocol/codec.js';
import type { BatchRun } from './batchScope.js';
import type { LoadDeps, Trace } from './deps.js';
import type { Loader } from './loadContext.js';
import type { LoadPolicy } from './options.js';
import type { PendingWork } from './pendingWork.js';

/** The arguments of a call, and when it began. Creating it numbers and counts the call. */
export class CallStart {
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  /** Undefined for a batch. */
  readonly loader: Loader | undefined;
  readonly trace: Trace;
  /** Its number among the calls of the client. */
  readonly number: number;
  /** On the monotonic clock. */
  readonly startMs: number;
  /** The count that `close` waits for. */
  readonly work: PendingWork;

  constructor(
    { flights, clock }: LoadDeps,
    codec: Codec,
    policy: LoadPolicy,
    loader?: Loader,
    trace?: Trace,
    startMs = clock.monotonicMs(),
  ) {
    this.codec = codec;
    this.policy = policy;
    this.loader = loader;
    this.trace = trace;
    this.number = ++flights.lastCall;
    this.startMs = startMs;
    this.work = flights.work;
    this.work.begin();
  }
}

/** One key of a call. */
export interface CallPart {
  /** Goes on after `LoadCall.wake`. Never throws. */
  resume(): void;
  onDeadline(): void;
}

export class LoadCall {
  readonly codec: Codec;
  readonly policy: LoadPolicy;
  readonly loader: Loader | undefined;
  readonly trace: Trace;
  readonly number: number;
  readonly work: PendingWork;
  /** When its `hardTimeout` ends, on the monotonic clock. */
  readonly deadlineMs: number;
  /** The loaders of batches that it comes from. */
  readonly batches: readonly BatchRun[];
  readonly #deps: LoadDeps;
  readonly #result = withResolvers<unknown>();
  readonly #parts: CallPart[];
  readonly #values: unknown[];
  #added = 0;
  /** The numbers of keys that have not ended, and of those that wait for `wake`. */
  #pending: number;
  #suspended = 0;
  #woken: CallPart[] | undefined;
  /** Resumes the woken keys. It is defined while any key is suspended. */
  #signal: (() => void) | undefined;
  #timer: Timer | undefined;

  /** `size` is the number of its keys, at least 1. */
  constructor(deps: LoadDeps, start: CallStart, size: number) {
    this.codec = start.codec;
    this.policy = start.policy;
    this.loader = start.loader;
    this.trace = start.trace;
    this.number = start.number;
    this.work = start.work;
    this.deadlineMs = start.startMs + start.policy.hardMs;
    this.batches = deps.batchScope.enclosing();
    this.#deps = deps;
    this.#parts = new Array(size);
    this.#values = new Array(size);
    this.#pending = size;
  }

  /** The value, or those of a batch. It rejects with the first error of a key. */
  get result(): Promise<unknown> {
    return this.#result.promise;
  }

  /** A timer that is set will report the deadline, which saves each key a look at the clock. */
  get isOverdue(): boolean {
    return this.#timer === undefined && this.#deps.clock.monotonicMs() >= this.deadlineMs;
  }

  /** Returns the index of the key. */
  add(part: CallPart): number {
    this.#parts[this.#added] = part;
    return this.#added++;
  }

  /** A key begins to wait. Call it in the caller's context, and then `wake` or `stopWaiting`. */
  suspend(): void {
    this.#suspended++;
    this.#listen();
  }

  stopWaiting(): void {
    this.#suspended--;
  }

  wake(part: CallPart): void {
    this.stopWaiting();
    if (this.#woken === undefined) {
      this.#woken = [part];
      this.#signal?.();
    } else this.#woken.push(part);
  }

  #listen(): void {
    if (this.#signal !== undefined) return;
    const { promise, resolve } = withResolvers<void>();
    this.#signal = resolve;
    void promise.then(() => this.#resumeWoken());
  }

  #resumeWoken(): void {
    const woken = this.#woken ?? [];
    this.#woken = undefined;
    this.#signal = undefined;
    if (this.#suspended > 0) this.#listen();
    for (const part of woken) part.resume();
  }

  /** Calls `onDeadline` of all keys at the deadline, or soon if that has passed. */
  watchDeadline(): void {
    if (this.#timer !== undefined) return;
    const { clock, timers } = this.#deps;
    const delayMs = Math.max(0, Math.ceil(this.deadlineMs - clock.monotonicMs()));
    this.#timer = timers.after(delayMs, () => {
      this.#timer = undefined;
      for (const part of this.#parts) part.onDeadline();
    });
  }

  /** Ends the key `index`. */
  resolve(index: number, value: unknown): void {
    this.#values[index] = value;
    if (--this.#pending > 0) return;
    this.#timer?.cancel();
    this.work.end();
    this.#result.resolve(this.loader === undefined ? this.#values : value);
  }

  /** Ends the key `index`, and fails the call. Its other keys go on, since they may have leases. */
  reject(index: number, error: unknown): void {
    this.#result.reject(error);
    this.resolve(index, undefined);
  }
}
