/**
 * The firewall's state in shared memory, so that a limit applies to the node and not to each of its
 * threads. Entries are identified by a keyed 32-bit hash of an address or a user, which is never 0.
 */
/// <reference lib="es2024.sharedmemory" />
import { backoffMs } from '../base/backoff.js';
import { MAX_CONNECTIONS } from '../config/config.js';

const SLOTS = 16_384;
const WAYS = 8;
const NS_PER_MS = 1_000_000n;

/**
 * A set-associative table of 64-bit times. A full set evicts its earliest time, which is the entry
 * that restricts its owner least. A race between threads can at worst reset one entry.
 */
class TimeTable {
  static readonly BYTES = SLOTS * 12;
  protected readonly times: BigInt64Array<SharedArrayBuffer>;
  readonly #keys: Int32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer) {
    this.times = new BigInt64Array(buffer, 0, SLOTS);
    this.#keys = new Int32Array(buffer, SLOTS * 8, SLOTS);
  }

  /** The slot of `key`, or -1. */
  protected find(key: number): number {
    const first = key & (SLOTS - WAYS);
    for (let slot = first; slot < first + WAYS; slot++) {
      if (Atomics.load(this.#keys, slot) === key) return slot;
    }
    return -1;
  }

  /** A new entry has the time 0. */
  protected findOrAdd(key: number): number {
    const found = this.find(key);
    if (found >= 0) return found;
    const first = key & (SLOTS - WAYS);
    let victim = first;
    for (let slot = first + 1; slot < first + WAYS; slot++) {
      if (Atomics.load(this.times, slot) < Atomics.load(this.times, victim)) victim = slot;
    }
    if (Atomics.exchange(this.#keys, victim, key) !== key) Atomics.store(this.times, victim, 0n);
    return victim;
  }
}

export interface Rate {
  readonly perSecond: number;
  /** How many requests may be made at once after a pause. */
  readonly burst: number;
}

/** Token buckets, each stored as the time at which it is full again (GCRA, ITU-T I.371). */
export class RateLimiter extends TimeTable {
  /**
   * Returns how many of `count` requests are allowed: none unless `least` of them. `nowMs` is the
   * Unix time.
   */
  take(key: number, { perSecond, burst }: Rate, count: number, nowMs: number, least = 1): number {
    const { times } = this;
    const slot = this.findOrAdd(key);
    const intervalNs = Math.round(1e9 / perSecond);
    const capacityNs = burst * intervalNs;
    const now = BigInt(Math.floor(nowMs)) * NS_PER_MS;
    for (;;) {
      const fullAt = Atomics.load(times, slot);
      // The upper bound applies after the clock was set back or the limit was raised.
      const usedNs = Math.min(capacityNs, Math.max(0, Number(fullAt - now)));
      const available = Math.floor((capacityNs - usedNs) / intervalNs);
      const allowed = available < least ? 0 : Math.min(count, available);
      const next = now + BigInt(usedNs + allowed * intervalNs);
      if (Atomics.compareExchange(times, slot, fullAt, next) === fullAt) return allowed;
    }
  }
}

export interface BackoffRule {
  /** The failure that causes the first delay. */
  readonly failures: number;
  readonly maxDelayMs: number;
}

const FIRST_DELAY_MS = 1000;
/** Failures are forgotten this long after the last delay has ended. */
const FORGET_MS = 600_000;
/** An entry is the end of the delay in ms times this number, plus the count of failures. */
const FAILURES_RADIX = 1_000_000n;

/** Exponential back-off. A success does not reset it, or one account could shield guesses. */
export class LoginBackoff extends TimeTable {
  /** Milliseconds until the next attempt is allowed; 0 if it is now. */
  remainingMs(key: number, { failures, maxDelayMs }: BackoffRule, nowMs: number): number {
    const slot = this.find(key);
    if (slot < 0) return 0;
    const entry = Atomics.load(this.times, slot);
    // The time alone does not tell: another thread may have read the clock after this one.
    if (Number(entry % FAILURES_RADIX) < failures) return 0;
    const remainingMs = Number(entry / FAILURES_RADIX) - nowMs;
    // A longer time means that the clock was set back or the limit was lowered.
    return remainingMs > maxDelayMs ? 0 : Math.max(0, remainingMs);
  }

  recordFailure(key: number, rule: BackoffRule, nowMs: number): void {
    const { times } = this;
    const slot = this.findOrAdd(key);
    for (;;) {
      const entry = Atomics.load(times, slot);
      const isForgotten = nowMs - Number(entry / FAILURES_RADIX) > FORGET_MS;
      const earlier = isForgotten ? 0 : Number(entry % FAILURES_RADIX);
      const failures = Math.min(earlier + 1, Number(FAILURES_RADIX) - 1);
      const excess = failures - rule.failures;
      const delayMs = excess < 0 ? 0 : backoffMs(excess, FIRST_DELAY_MS, rule.maxDelayMs);
      const next = BigInt(Math.floor(nowMs + delayMs)) * FAILURES_RADIX + BigInt(failures);
      if (Atomics.compareExchange(times, slot, entry, next) === entry) return;
    }
  }
}

/** The keys that were seen last. */
export class RecentKeys extends TimeTable {
  /** Returns whether the key is new. */
  add(key: number, nowMs: number): boolean {
    return Atomics.exchange(this.times, this.findOrAdd(key), BigInt(Math.floor(nowMs))) === 0n;
  }
}

/**
 * One entry per open connection and key. Counting scans the table, which takes microseconds, and
 * unlike a counter lets a thread's replacement remove what the failed thread left behind.
 */
export class ConnectionTable {
  readonly #keys: Int32Array<SharedArrayBuffer>;
  /** The lane of each entry's thread, plus one. */
  readonly #owners: Int32Array<SharedArrayBuffer>;
  readonly #owner: number;

  constructor({ keys, owners }: SharedTables['connections'], lane: number) {
    // Without a length, the views grow with their buffers.
    this.#keys = new Int32Array(keys);
    this.#owners = new Int32Array(owners);
    this.#owner = lane + 1;
    for (let entry = 0; entry < this.#keys.length; entry++) {
      if (this.#owners[entry] === this.#owner) this.remove(entry);
    }
  }

  count(key: number): number {
    let count = 0;
    for (let at = this.#keys.indexOf(key); at >= 0; at = this.#keys.indexOf(key, at + 1)) count++;
    return count;
  }

  /** Returns the new entry, or -1 if `key` would have more than `limit`. */
  tryAdd(key: number, limit: number | undefined): number {
    let entry = this.#keys.indexOf(0);
    while (entry >= 0 && Atomics.compareExchange(this.#keys, entry, 0, key) !== 0)
      entry = this.#keys.indexOf(0);
    if (entry < 0) return -1;
    Atomics.store(this.#owners, entry, this.#owner);
    // Counted after the insertion, so that two threads cannot both take the last place.
    if (limit === undefined || this.count(key) <= limit) return entry;
    this.remove(entry);
    return -1;
  }

  remove(entry: number): void {
    Atomics.store(this.#owners, entry, 0);
    Atomics.store(this.#keys, entry, 0);
  }
}

/** The memory of all tables, which can be posted to other threads. */
export interface SharedTables {
  /** The secret key of the hash, so that no client can collide with another on purpose. */
  readonly hashKey: Uint8Array;
  readonly rates: SharedArrayBuffer;
  readonly logins: SharedArrayBuffer;
  readonly wrongTokens: SharedArrayBuffer;
  readonly connections: Readonly<Record<'keys' | 'owners', SharedArrayBuffer>>;
}

/** A connection has an entry for its address and one for its user. */
const BYTES_PER_CONNECTION = 2 * Int32Array.BYTES_PER_ELEMENT;

/** Makes room for `maxConnections` on all threads. The table never shrinks. */
export function growConnectionTable({ connections }: SharedTables, maxConnections: number): void {
  // The owners go first, because an entry is in use as soon as its key exists.
  for (const buffer of [connections.owners, connections.keys])
    buffer.grow(Math.max(buffer.byteLength, maxConnections * BYTES_PER_CONNECTION));
}

export function createSharedTables(maxConnections: number, hashKey: Uint8Array): SharedTables {
  const maxByteLength = MAX_CONNECTIONS * BYTES_PER_CONNECTION;
  const column = () =>
    new SharedArrayBuffer(maxConnections * BYTES_PER_CONNECTION, { maxByteLength });
  return {
    hashKey,
    rates: new SharedArrayBuffer(TimeTable.BYTES),
    logins: new SharedArrayBuffer(TimeTable.BYTES),
    wrongTokens: new SharedArrayBuffer(TimeTable.BYTES),
    connections: { keys: column(), owners: column() },
  };
}
