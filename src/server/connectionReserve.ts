/**
 * Keeps the last of the node's file descriptors for peers, health checks and administrators. They
 * use the main port, where a socket shows its purpose only with its first request. So that port
 * accepts sockets into the reserve, and these rules keep clients from staying there:
 *
 * - While the reserve is in use, a client's request is refused and its socket is closed.
 * - In the second half of the reserve, an address may have only a few sockets that have not sent a
 *   request. uWebSockets.js has no handle on such a socket, so it cannot be closed to make room,
 *   and if it closes by itself, it still counts until its timeout.
 */
import type { Clock } from '../base/clock.js';
import { type Limits, maxClientSockets, RESERVED_SHARE } from '../pipeline/sessions/limits.js';
import type { SharedState } from '../pipeline/sharedState.js';
import type { RequestHead } from './http/exchange.js';

/**
 * By this time, the listeners have closed a socket that has sent no request. On a node with a
 * cluster key, it has ten seconds for its first bytes, and ten more for the rest.
 */
const SILENT_MS = 25_000;
/** The quota is a quarter of a thread's part of the reserve, up to this many sockets. */
const MAX_QUOTA = 16;

export interface ConnectionReserveDeps {
  readonly sharedState: SharedState;
  readonly lane: number;
  readonly limits: Limits;
  readonly clock: Clock;
  readonly countRejection: () => void;
}

/** One thread's part. The count of sockets is shared by all threads and ports. */
export class ConnectionReserve {
  readonly #deps: ConnectionReserveDeps;
  readonly #maxClientSockets: number;
  /** How much of the reserve one address may hold on this thread. */
  readonly #quota: number;
  /** By address, the arrival times of the sockets in the reserve that have sent no request. */
  readonly #silent = new Map<string, number[]>();

  constructor(deps: ConnectionReserveDeps) {
    const { limits, sharedState } = deps;
    this.#deps = deps;
    this.#maxClientSockets = maxClientSockets(limits.maxSockets);
    const reserved = limits.maxSockets * RESERVED_SHARE;
    this.#quota = Math.min(MAX_QUOTA, Math.ceil(reserved / sharedState.lanes / 4));
  }

  /** Whether more sockets are open than clients may have. */
  get isInUse(): boolean {
    return this.#deps.sharedState.sockets > this.#maxClientSockets;
  }

  /** Counts a new socket of a port that only clients use, unless it would be in the reserve. */
  tryAddClientSocket(): boolean {
    if (this.#add(1) <= this.#maxClientSockets) return true;
    this.removeSocket();
    return false;
  }

  /** Counts a new socket of the main port, even if the result is false and it must be closed. */
  addSocket(addressOf: () => string): boolean {
    const sockets = this.#add(1);
    const { maxSockets } = this.#deps.limits;
    if (2 * sockets <= this.#maxClientSockets + maxSockets) return true;
    const isAdmitted = sockets <= maxSockets && this.#tryAddSilent(addressOf());
    if (!isAdmitted) this.#deps.countRejection();
    return isAdmitted;
  }

  removeSocket(): void {
    this.#add(-1);
  }

  #add(count: number): number {
    return this.#deps.sharedState.addSockets(this.#deps.lane, count);
  }

  #tryAddSilent(address: string): boolean {
    const arrivals = this.#silent.get(address) ?? [];
    if (arrivals.length >= this.#quota) return false;
    this.#silent.set(address, [...arrivals, this.#deps.clock.monotonicMs()]);
    return true;
  }

  /** Must be called for every request on the main port, including upgrades. */
  onRequest(request: RequestHead): void {
    if (this.#silent.size > 0) this.#silent.get(request.remoteEndpoint().address)?.pop();
  }

  /** Forgets the silent sockets that have timed out. */
  tick(): void {
    const oldestMs = this.#deps.clock.monotonicMs() - SILENT_MS;
    for (const [address, arrivals] of this.#silent) {
      const recent = arrivals.filter((arrivalMs) => arrivalMs > oldestMs);
      if (recent.length > 0) this.#silent.set(address, recent);
      else this.#silent.delete(address);
    }
  }
}
