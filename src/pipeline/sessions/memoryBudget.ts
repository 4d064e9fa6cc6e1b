/**
 * The memory budget of requests that wait for other nodes. Such a request has left its session's
 * queue, so without this accounting one frame could make a node allocate without bound.
 */
import { BACKUP } from '../../security/principal.js';
import type { Session } from './session.js';

/** A session's budget as a multiple of its request queue limit: response values count too. */
const BUDGET_FACTOR = 4;
/** The estimated bookkeeping overhead of one request. */
const REQUEST_OVERHEAD_BYTES = 1024;

function tryCharge(session: Session, bytes: number, maxWaitingBytes: number): boolean {
  if (session.forwardedBytes + Math.min(bytes, maxWaitingBytes) > BUDGET_FACTOR * maxWaitingBytes)
    return false;
  const isClient = !session.isPeer && session.principal !== BACKUP;
  if (session.memory?.tryReserve(bytes, isClient) === false) return false;
  session.forwardedBytes += bytes;
  return true;
}

function refund(session: Session, bytes: number): void {
  session.forwardedBytes -= bytes;
  session.memory?.release(bytes);
}

/** Like `MemoryReservation.open`, for requests of `length` bytes in all that never need more. */
export function reserveWaiting(session: Session, length: number, maxBytes: number, requests = 1) {
  return tryCharge(session, requests * REQUEST_OVERHEAD_BYTES + length, maxBytes);
}

/** Undoes `reserveWaiting`, for all of its requests or for some. */
export function releaseWaiting(session: Session, length: number, requests = 1): void {
  refund(session, requests * REQUEST_OVERHEAD_BYTES + length);
}

/** One request's share of its session's budget. */
export class MemoryReservation {
  readonly #session: Session;
  readonly #maxWaitingBytes: number;
  #bytes = 0;
  #isClosed = false;

  private constructor(session: Session, maxWaitingBytes: number) {
    this.#session = session;
    this.#maxWaitingBytes = maxWaitingBytes;
  }

  /** Returns `undefined` if the budget of the session or of its thread is exhausted. */
  static open(
    session: Session,
    request: { readonly length: number },
    maxWaitingBytes: number,
  ): MemoryReservation | undefined {
    const reservation = new MemoryReservation(session, maxWaitingBytes);
    return reservation.tryReserve(request.length) ? reservation : undefined;
  }

  /** Grows the reservation to `bytes` if the budget allows. It never shrinks. */
  tryReserve(bytes: number): boolean {
    const extra = REQUEST_OVERHEAD_BYTES + bytes - this.#bytes;
    if (extra <= 0 || this.#isClosed) return true;
    if (!tryCharge(this.#session, extra, this.#maxWaitingBytes)) return false;
    this.#bytes += extra;
    return true;
  }

  /** Returns the reservation to the budget. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    refund(this.#session, this.#bytes);
    this.#isClosed = true;
  }
}
