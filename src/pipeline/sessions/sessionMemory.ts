/**
 * Bounds the memory of all sessions of a thread together; the limits per connection alone would
 * grow with the number of clients. As with `maxmemory-clients` in Redis, the connections that
 * buffer the most are closed, but always those of the user who buffers the most. Requests that
 * would wait for other nodes are delayed instead, and refused only if that is not enough.
 */

import { coalesce } from '../../base/coalesce.js';
import { Usage } from '../../base/sharedPool.js';
import { SlotTable } from '../../base/slotTable.js';
import type { Timers } from '../../base/timers.js';
import { userOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';

/** One thread's share of the process budget. */
export interface SessionMemoryLimits {
  /** Unfinished and queued requests, and held or unread responses. */
  readonly connectionBytes: number;
  /** Requests that wait for other nodes. */
  readonly waitingBytes: number;
}

/** A session or an HTTP request, as far as its memory is concerned. */
export interface Evictable {
  readonly principal: Principal;
  readonly memoryBytes: number;
  evict(): void;
}

/** Sessions are measured whenever this share of the limit has been added to their buffers. */
const CHECK_SHARE = 1 / 8;
/** Above this share of the limit, clients are delayed. The rest is for values. */
const DELAY_SHARE = 1 / 2;
/** Peers and backups may exceed the limit by this share, so that clients cannot shut them out. */
const RESERVED_SHARE = 1 / 4;
/** A session with less than this is never delayed, so that a busy one cannot starve it. */
const MIN_SESSION_BYTES = 32 * 1024;

export class SessionMemory {
  readonly #limits: SessionMemoryLimits;
  readonly #evictSoon: () => void;
  readonly #sessions: () => readonly (Evictable | undefined)[];
  readonly #others = new SlotTable<Evictable>();
  #addedBytes = 0;
  #reservedBytes = 0;

  constructor(
    limits: SessionMemoryLimits,
    timers: Timers,
    sessions: () => readonly (Evictable | undefined)[],
  ) {
    this.#limits = limits;
    this.#evictSoon = coalesce(timers, () => this.#evictLargest());
    this.#sessions = sessions;
  }

  /** Reserves memory for a request that waits for other nodes, if there is enough. */
  tryReserve(bytes: number, isClient: boolean): boolean {
    const maxBytes = this.#limits.waitingBytes * (isClient ? 1 : 1 + RESERVED_SHARE);
    // A stored value may be larger than the whole limit, so one such request may exceed it.
    if (this.#reservedBytes + Math.min(bytes, maxBytes / 2) > maxBytes) return false;
    this.#reservedBytes += bytes;
    return true;
  }

  /** Whether a session that has reserved `sessionBytes` should wait with its next `bytes`. */
  shouldDelay(sessionBytes: number, bytes: number): boolean {
    if (sessionBytes < MIN_SESSION_BYTES) return false;
    return this.#reservedBytes + bytes > DELAY_SHARE * this.#limits.waitingBytes;
  }

  release(bytes: number): void {
    this.#reservedBytes -= bytes;
  }

  /** Counts a holder of memory that is no session, until the returned function is called. */
  add(holder: Evictable): () => void {
    const slot = this.#others.add(holder);
    return () => this.#others.delete(slot);
  }

  /** Notes that a session has buffered `bytes` more. Never closes a session during the call. */
  onBuffered(bytes: number): void {
    this.#addedBytes += bytes;
    if (this.#addedBytes >= CHECK_SHARE * this.#limits.connectionBytes) this.#evictSoon();
  }

  /** Whether more has been buffered in this tick than fits at all. A check is then scheduled. */
  get isOverrun(): boolean {
    return this.#addedBytes > this.#limits.connectionBytes;
  }

  #evictLargest(): void {
    this.#addedBytes = 0;
    const holders = [...this.#sessions(), ...this.#others].flatMap((session) => {
      const bytes = session?.memoryBytes ?? 0;
      return session === undefined || bytes === 0 ? [] : [{ session, bytes, userBytes: 0 }];
    });
    let totalBytes = holders.reduce((sum, { bytes }) => sum + bytes, 0);
    if (totalBytes <= this.#limits.connectionBytes) return;
    // `userBytes` is what the user holds once its larger sessions are closed.
    const usage = new Usage<string>();
    for (const holder of holders.sort((a, b) => b.bytes - a.bytes).reverse()) {
      const user = userOf(holder.session.principal);
      usage.add(user, holder.bytes);
      holder.userBytes = usage.of(user);
    }
    holders.sort((a, b) => b.userBytes - a.userBytes);
    // One session always stays: its own limits bound it, and may be set above the thread's.
    for (const { session, bytes } of holders.slice(0, -1)) {
      if (totalBytes <= this.#limits.connectionBytes) return;
      session.evict();
      totalBytes -= bytes;
    }
  }
}
