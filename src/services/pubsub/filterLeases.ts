/**
 * The leases on this node's channel filter that one thread has granted (Gray and Cheriton, SOSP
 * 1989). The holder, a thread of another node, sends only the messages that its copy accepts. So a
 * subscription that a copy lacks is confirmed only once that lease is released or has expired.
 *
 * A lease is counted before its filter is read, and a subscription sets its bit before it reads
 * that count. So either the copy has the bit, or the subscriber's thread sees the lease.
 */
import type { Timer, Timers } from '../../base/timers.js';
import { covers } from './channelFilter.js';
import type { InterestTable, ThreadInterest } from './interestTable.js';

/** Also the longest time for which a silent node delays a subscription. */
export const LEASE_MS = 1000;

/** Tells the holder that it must release its lease, or else that the lease has ended. */
type Notify = (isRevoked: boolean) => void;

interface Lease {
  /** Undefined until the holder has fetched it. */
  filter: Uint8Array | undefined;
  /** Undefined once it has been called. */
  notify: Notify | undefined;
  readonly expiry: Timer;
  readonly onEnd: (() => void)[];
}

export class FilterLeases {
  readonly #table: InterestTable;
  readonly #row: ThreadInterest;
  readonly #timers: Timers;
  readonly #leases = new Map<object, Lease>();

  constructor(table: InterestTable, row: ThreadInterest, timers: Timers) {
    this.#table = table;
    this.#row = row;
    this.#timers = timers;
  }

  /** `holder` stands for a connection. Its previous lease counts as released. */
  grant(holder: object, notify: Notify): void {
    this.release(holder);
    const expiry = this.#timers.after(LEASE_MS, () => this.release(holder)).unref();
    this.#leases.set(holder, { filter: undefined, notify, expiry, onEnd: [] });
    this.#row.leases = this.#leases.size;
  }

  /** Undefined if the holder has no lease. */
  filterFor(holder: object): Uint8Array | undefined {
    const lease = this.#leases.get(holder);
    if (lease !== undefined) lease.filter ??= this.#table.snapshot();
    return lease?.filter;
  }

  release(holder: object): void {
    const lease = this.#leases.get(holder);
    if (lease === undefined) return;
    this.#leases.delete(holder);
    this.#row.leases = this.#leases.size;
    lease.expiry.cancel();
    lease.notify?.(false);
    for (const callback of lease.onEnd) callback();
  }

  /** Revokes the leases whose filters lack a subscription, and calls back when they have ended. */
  revokeStale(callback: () => void): void {
    const current = this.#table.snapshot();
    const stale = [...this.#leases.values()].filter(
      ({ filter }) => filter !== undefined && !covers(filter, current),
    );
    let remaining = stale.length;
    if (remaining === 0) callback();
    for (const lease of stale) {
      lease.onEnd.push(() => {
        if (--remaining === 0) callback();
      });
    }
    for (const lease of stale) {
      const { notify } = lease;
      lease.notify = undefined;
      notify?.(true);
    }
  }
}
