import { type OrlopError, QueueFullError, TimeoutError } from '../../protocol/errors.js';
import type { Call } from '../call.js';
import type { Settings } from '../options.js';

/** What waits until a node can be asked again. */
export interface Parked {
  readonly call: Call;
  /** Tries again. */
  resume(nowMs: number): void;
  /** There is no use in waiting any longer. */
  fail(error: OrlopError): void;
}

/** One that waits, and when its turn comes on the monotonic clock. */
interface Place {
  readonly parked: Parked;
  readonly dueMs: number;
}

type Bounds = Pick<Settings, 'maxQueuedCalls' | 'maxQueuedBytes'>;

/** The longest pause between two attempts, in milliseconds. */
const MAX_PAUSE_MS = 400;

/** Calls that no node can take now, within bounds. */
export class RetryQueue {
  readonly #bounds: Bounds;
  #places: Place[] = [];
  #bytes = 0;

  constructor(bounds: Bounds) {
    this.#bounds = bounds;
  }

  /** How many wait. */
  get length(): number {
    return this.#places.length;
  }

  /** Lets one wait, or fails it when too many do. */
  add(parked: Parked, nowMs: number): void {
    const { maxQueuedCalls, maxQueuedBytes } = this.#bounds;
    const { length } = this.#places;
    const { deadlineMs, timeoutMs, waitingBytes } = parked.call;
    if (length >= maxQueuedCalls || this.#bytes + waitingBytes > maxQueuedBytes) {
      parked.fail(new QueueFullError(`${length} calls wait for a node already`));
      return;
    }
    // A pause as long as the call has taken so far: each is twice as long as the one before.
    const takenMs = nowMs - (deadlineMs - timeoutMs);
    this.#keep({ parked, dueMs: nowMs + Math.min(takenMs, MAX_PAUSE_MS) });
  }

  #keep(place: Place): void {
    this.#places.push(place);
    this.#bytes += place.parked.call.waitingBytes;
  }

  #take(): Place[] {
    const places = this.#places;
    this.#places = [];
    this.#bytes = 0;
    return places.filter(({ parked }) => !parked.call.done);
  }

  /** Lets those try again that are due by `untilMs`, or all; fails whose deadline has passed. */
  resume(nowMs: number, untilMs = Number.POSITIVE_INFINITY): void {
    for (const place of this.#take()) {
      const { parked, dueMs } = place;
      if (parked.call.deadlineMs <= nowMs) {
        parked.fail(new TimeoutError('no node of the cluster took the call in time'));
      } else if (dueMs <= untilMs) parked.resume(nowMs);
      else this.#keep(place);
    }
  }

  /** Fails all. */
  fail(error: OrlopError): void {
    for (const { parked } of this.#take()) parked.fail(error);
  }
}
