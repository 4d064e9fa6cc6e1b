/**
 * The bytes that a transfer may have under way to one store. As in TCP Vegas, the delay of the
 * responses controls it: it grows while they come without queueing, and shrinks otherwise. So a
 * long link is kept full, and neither a narrow link nor a busy node gets a long queue.
 *
 * It also shrinks while responses wait for the caller, because then the caller's own work or its
 * rate limit sets the pace.
 */
import type { Clock } from '../../base/clock.js';
import { fork, type Task } from '../../base/task.js';

export const MAX_WINDOW_BYTES = 4 * 1024 * 1024;
/** The window holds at most a round trip at this rate: within a data center, a single request. */
const BYTES_PER_MS = 64 * 1024;
/** A response that takes this multiple of the shortest round trip has waited in a queue. */
const QUEUEING_FACTOR = 2;
/** A response that the caller takes only after this multiple was requested too early. */
const LATE_FACTOR = 3;

export class TransferWindow {
  readonly #clock: Clock;
  #bytes = 0;
  #minRoundTripMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** One request may be under way whatever its size. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Like `fork`, for a request that moves about `bytes`. An interruption closes the window. */
  start<T>(request: Task<T>, bytes: number): Task<T> {
    const sentMs = this.#clock.monotonicMs();
    return this.#join(fork(this.#measure(request, sentMs)), sentMs, bytes);
  }

  *#measure<T>(request: Task<T>, sentMs: number): Task<[result: T, roundTripMs: number]> {
    try {
      return [yield* request, this.#clock.monotonicMs() - sentMs];
    } catch (error) {
      this.#bytes = 0;
      throw error;
    }
  }

  *#join<T>(response: Task<[T, number]>, sentMs: number, bytes: number): Task<T> {
    const [result, roundTripMs] = yield* response;
    const minMs = Math.min(this.#minRoundTripMs, roundTripMs);
    const ageMs = this.#clock.monotonicMs() - sentMs;
    const grows = roundTripMs <= QUEUEING_FACTOR * minMs && ageMs <= LATE_FACTOR * minMs;
    // Over a round trip, it doubles or is halved.
    const wanted = grows ? Math.max(this.#bytes, bytes) + bytes : this.#bytes - bytes / 2;
    this.#minRoundTripMs = minMs;
    this.#bytes = Math.max(0, Math.min(wanted, minMs * BYTES_PER_MS, MAX_WINDOW_BYTES));
    return result;
  }
}
