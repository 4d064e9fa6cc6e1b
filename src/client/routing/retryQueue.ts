/** Holds calls that no node can serve at the moment, and retries them with backoff. */
import { type OrlopError, QueueFullError, TimeoutError } from '../../protocol/errors.js';
import type { Call } from '../call.js';
import type { QueueLimits } from '../callQueue.js';

/** A call, or part of a batch, that waits for a node to become available. */
export interface ParkedCall {
  readonly call: Call;
  /** Retries the call. */
  dispatch(nowMs: number): void;
  /** Gives up on the call. */
  fail(error: OrlopError): void;
}

/** A parked call and its retry time on the monotonic clock. */
interface Entry {
  readonly parked: ParkedCall;
  readonly dueMs: number;
}

/** Maximum delay between attempts, in milliseconds. */
const MAX_PAUSE_MS = 400;

/** A bounded queue of parked calls. */
export class RetryQueue {
  readonly #limits: QueueLimits;
  #entries: Entry[] = [];
  #bytes = 0;

  constructor(limits: QueueLimits) {
    this.#limits = limits;
  }

  /** The number of parked calls. */
  get length(): number {
    return this.#entries.length;
  }

  /** Parks a call, or fails it with `QueueFullError`. */
  add(parked: ParkedCall, nowMs: number): void {
    const { maxQueuedCalls, maxQueuedBytes } = this.#limits;
    const { length } = this.#entries;
    const { deadlineMs, timeoutMs, queuedBytes } = parked.call;
    if (length >= maxQueuedCalls || this.#bytes + queuedBytes > maxQueuedBytes) {
      parked.fail(new QueueFullError(`queue full: ${length} calls are waiting for a node`));
      return;
    }
    // Waiting as long as the call has taken so far doubles the delay on each attempt.
    const elapsedMs = nowMs - (deadlineMs - timeoutMs);
    this.#push({ parked, dueMs: nowMs + Math.min(elapsedMs, MAX_PAUSE_MS) });
  }

  #push(entry: Entry): void {
    this.#entries.push(entry);
    this.#bytes += entry.parked.call.queuedBytes;
  }

  #takeAll(): Entry[] {
    const entries = this.#entries;
    this.#entries = [];
    this.#bytes = 0;
    return entries.filter(({ parked }) => !parked.call.done);
  }

  /** Retries the calls due by `dueByMs` (default: all), and fails those past their deadline. */
  resume(nowMs: number, dueByMs = Number.POSITIVE_INFINITY): void {
    for (const entry of this.#takeAll()) {
      const { parked, dueMs } = entry;
      if (parked.call.deadlineMs <= nowMs) {
        parked.fail(new TimeoutError('no cluster node accepted the call before its deadline'));
      } else if (dueMs <= dueByMs) parked.dispatch(nowMs);
      else this.#push(entry);
    }
  }

  /** Fails all parked calls. */
  fail(error: OrlopError): void {
    for (const { parked } of this.#takeAll()) parked.fail(error);
  }
}
