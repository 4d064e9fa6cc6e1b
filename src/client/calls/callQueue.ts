import { Fifo } from '../../base/fifo.js';
import { DisconnectedError, type OrlopError, QueueFullError } from '../../protocol/errors.js';
import { mapKeyOf } from '../../protocol/mapKey.js';
import type { Settings } from '../options.js';
import type { Call } from './call.js';

export type QueueLimits = Pick<Settings, 'maxQueuedCalls' | 'maxQueuedBytes'>;

/** The error for a partly sent batch. `cause` is shared with unsent calls, so it is wrapped. */
function interrupted(cause: OrlopError): OrlopError {
  return new DisconnectedError(cause.message, { outcome: 'unknown', cause });
}

/** A bounded FIFO queue of calls that wait for a connection or for in-flight capacity. */
export class CallQueue {
  readonly #limits: QueueLimits;
  readonly #calls = new Fifo<Call>();
  #bytes = 0;
  /** The keys of the batches of writes that `rotate` has looked at. */
  readonly #written = new WeakMap<Call, ReadonlySet<string>>();

  constructor(limits: QueueLimits) {
    this.#limits = limits;
  }

  /** The number of queued calls. */
  get length(): number {
    return this.#calls.length;
  }

  /** The error if `call` would exceed the limits. A partly sent call is always admitted. */
  overflowError(call: Call): QueueFullError | undefined {
    const { maxQueuedCalls, maxQueuedBytes } = this.#limits;
    const { length } = this.#calls;
    if (call.sent) return undefined;
    if (length < maxQueuedCalls && this.#bytes + call.queuedBytes <= maxQueuedBytes)
      return undefined;
    return new QueueFullError(`queue full: ${length} calls with ${this.#bytes} bytes are waiting`);
  }

  /** Appends a call. */
  push(call: Call): void {
    this.#bytes += call.queuedBytes;
    this.#calls.push(call);
  }

  /** Moves calls to the front of the queue, without duplicates. */
  pushFront(calls: Iterable<Call>): void {
    for (const call of new Set([...calls, ...this.#take(() => true)])) this.push(call);
  }

  peek(): Call | undefined {
    return this.#calls.peek();
  }

  /** Moves the first call to the back, unless it writes and another call must follow it. */
  rotate(): void {
    const first = this.#calls.peek();
    if (first === undefined) return;
    if (!first.readOnly)
      for (const call of this.#calls) if (call !== first && this.#follows(call, first)) return;
    this.#calls.shift();
    this.#calls.push(first);
  }

  #follows(call: Call, write: Call): boolean {
    if (!call.readOnly) return true;
    const written = this.#written.get(write) ?? new Set(write.keys()?.map(mapKeyOf));
    this.#written.set(write, written);
    return call.keys()?.some((key) => written.has(mapKeyOf(key))) ?? true;
  }

  /** Removes and returns the first call. */
  shift(): Call | undefined {
    const call = this.#calls.shift();
    if (call !== undefined) this.#bytes -= call.queuedBytes;
    return call;
  }

  /** Removes and returns the matching calls in order, and drops settled ones. */
  #take(matches: (call: Call) => boolean): Call[] {
    this.#bytes = 0;
    const all = this.#calls.takeAll();
    for (const call of all) if (call.done) call.onDiscard?.();
    const pending = all.filter((call) => !call.done);
    for (const call of pending) if (!matches(call)) this.push(call);
    return pending.filter(matches);
  }

  /** Drops settled calls. */
  sweep(): void {
    this.#take(() => false);
  }

  /** Removes and returns the calls that have sent nothing. */
  takeUnsent(): Call[] {
    return this.#take(({ sent }) => !sent);
  }

  /** Fails the matching calls; by default, all. */
  fail(error: OrlopError, matches: (call: Call) => boolean = () => true): void {
    for (const call of this.#take(matches)) call.fail(call.sent ? interrupted(error) : error);
  }

  /** Iterates from first to last. */
  [Symbol.iterator](): Iterator<Call> {
    return this.#calls[Symbol.iterator]();
  }
}
