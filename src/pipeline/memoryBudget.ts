/**
 * The memory budget of requests that wait for other nodes. Such a request has left its session's
 * queue, so without this accounting one frame could make a node allocate without bound.
 */
import { BACKUP } from '../security/principal.js';
import type { Session } from './session.js';

/** A session's budget as a multiple of its request queue limit: response values count too. */
const BUDGET_FACTOR = 4;
/** The estimated bookkeeping overhead of one request. */
const REQUEST_OVERHEAD_BYTES = 1024;

/** One request's share of its session's budget. */
export class MemoryReservation {
  readonly #session: Session;
  readonly #maxBytes: number;
  #bytes = 0;
  #isClosed = false;

  private constructor(session: Session, maxBytes: number) {
    this.#session = session;
    this.#maxBytes = maxBytes;
  }

  /** Returns `undefined` if the budget of the session or of its thread is exhausted. */
  static open(
    session: Session,
    request: { readonly length: number },
    maxWaitingBytes: number,
  ): MemoryReservation | undefined {
    const reservation = new MemoryReservation(session, BUDGET_FACTOR * maxWaitingBytes);
    return reservation.tryReserve(request.length) ? reservation : undefined;
  }

  /** Grows the reservation to `bytes` if the budget allows. It never shrinks. */
  tryReserve(bytes: number): boolean {
    const extra = REQUEST_OVERHEAD_BYTES + bytes - this.#bytes;
    if (extra <= 0 || this.#isClosed) return true;
    if (this.#session.forwardedBytes + extra > this.#maxBytes) return false;
    const isClient = !this.#session.isPeer && this.#session.principal !== BACKUP;
    if (this.#session.memory?.tryReserve(extra, isClient) === false) return false;
    this.#session.forwardedBytes += extra;
    this.#bytes += extra;
    return true;
  }

  /** Returns the reservation to the budget. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#session.forwardedBytes -= this.#bytes;
    this.#session.memory?.release(this.#bytes);
    this.#isClosed = true;
  }
}
