/** Holds calls that cannot be sent at the moment, and retries them in their original order. */
import type { Key } from '../../protocol/apiTypes.js';
import { type OrlopError, QueueFullError, TimeoutError } from '../../protocol/errors.js';
import type { Call } from '../calls/call.js';
import type { QueueLimits } from '../calls/callQueue.js';
import type { WaitingWrite, WriteOrder } from './writeOrder.js';

/** A call, or part of a batch, that waits for a node to become available. */
export interface ParkedCall extends WaitingWrite {
  readonly call: Call;
  /** The keys that later calls must not write first. */
  writtenKeys(): readonly Key[];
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
  readonly #order: WriteOrder;
  #entries: Entry[] = [];
  #bytes = 0;

  constructor(limits: QueueLimits, order: WriteOrder) {
    this.#order = order;
    this.#limits = limits;
  }

  /** The number of parked calls. */
  get length(): number {
    return this.#entries.length;
  }

  /** Parks a call, or fails it with `QueueFullError`. Without `backsOff`, it is due at once. */
  add(parked: ParkedCall, nowMs: number, backsOff: boolean): void {
    const { maxQueuedCalls, maxQueuedBytes } = this.#limits;
    const { length } = this.#entries;
    const { deadlineMs, timeoutMs, queuedBytes } = parked.call;
    if (length >= maxQueuedCalls || this.#bytes + queuedBytes > maxQueuedBytes) {
      parked.fail(new QueueFullError(`queue full: ${length} calls are waiting for a node`));
      return;
    }
    // Waiting as long as the call has taken so far doubles the delay on each attempt.
    const elapsedMs = nowMs - (deadlineMs - timeoutMs);
    this.#push({ parked, dueMs: backsOff ? nowMs + Math.min(elapsedMs, MAX_PAUSE_MS) : nowMs });
  }

  #push(entry: Entry): void {
    this.#entries.push(entry);
    this.#bytes += entry.parked.call.queuedBytes;
    for (const key of entry.parked.writtenKeys()) this.#order.addWaiting(key, entry.parked);
  }

  #takeAll(): Entry[] {
    const entries = this.#entries;
    this.#entries = [];
    this.#bytes = 0;
    this.#order.clearWaiting();
    return entries
      .filter(({ parked }) => !parked.call.done)
      .sort((a, b) => a.parked.sequence - b.parked.sequence);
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
