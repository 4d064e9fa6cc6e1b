/**
 * Tracks keys that are about to expire. A node's clock cannot be frozen, and several percent of its
 * items would expire during the seconds of a full read. Reading in expiry order avoids nearly all
 * of that.
 */

/** Longer than a full read takes. */
const SOON_MS = 15_000;
/** Expired entries are dropped once per this many writes. */
const PRUNE_EVERY = 200_000;

/** Times are in Unix milliseconds. */
export class ExpiryTracker {
  #entries: { readonly key: string; readonly atMs: number }[] = [];
  #writes = 0;

  record(key: string, atMs: number, nowMs: number): void {
    this.#entries.push({ key, atMs });
    if (++this.#writes % PRUNE_EVERY === 0) this.#prune(nowMs, Number.POSITIVE_INFINITY);
  }

  /** The keys that expire soon unless overwritten, earliest first. */
  soonest(nowMs: number): string[] {
    this.#prune(nowMs, nowMs + SOON_MS);
    return this.#entries.sort((a, b) => a.atMs - b.atMs).map(({ key }) => key);
  }

  #prune(fromMs: number, toMs: number): void {
    this.#entries = this.#entries.filter(({ atMs }) => atMs > fromMs && atMs <= toMs);
  }
}
