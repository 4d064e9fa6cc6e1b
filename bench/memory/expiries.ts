/**
 * Keys that may be about to expire. A node's clock can't be stopped, and in the seconds that it
 * takes to read everything some percent of what was alive would go; read in the order of their
 * expiries, hardly any do.
 */

/** Longer than it takes to read everything. */
const SOON_MS = 15_000;
/** What has expired is forgotten once in so many writes. */
const PRUNE_EVERY = 200_000;

/** See the top of this file; times are Unix milliseconds. */
export class Expiries {
  #noted: { readonly key: string; readonly atMs: number }[] = [];
  #writes = 0;

  /** Notes a write that expires at `atMs`. */
  note(key: string, atMs: number, nowMs: number): void {
    this.#noted.push({ key, atMs });
    if (++this.#writes % PRUNE_EVERY === 0) this.#prune(nowMs, Number.POSITIVE_INFINITY);
  }

  /** The keys that expire soon unless they were written again, the next one first. */
  soonest(nowMs: number): string[] {
    this.#prune(nowMs, nowMs + SOON_MS);
    return this.#noted.sort((a, b) => a.atMs - b.atMs).map(({ key }) => key);
  }

  #prune(fromMs: number, toMs: number): void {
    this.#noted = this.#noted.filter(({ atMs }) => atMs > fromMs && atMs <= toMs);
  }
}
