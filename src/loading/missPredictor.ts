/**
 * Decides whether a read asks for the key's lease too, which saves a miss a round trip.
 * The lease cannot replace the read: it is a write, so only the master serves it, and neither the
 * eviction policy nor the hit ratio would see a hit. On a hit it is a wasted request, so it is sent
 * only while about one read in ten misses, or more.
 */

const CREDIT_PER_MISS = 9;
const MAX_CREDIT = 32;

export class MissPredictor {
  /** The number of hits that end the expectation. */
  #credit = 0;

  get expectsMiss(): boolean {
    return this.#credit > 0;
  }

  recordHit(): void {
    if (this.#credit > 0) this.#credit--;
  }

  /** For a miss whose lease was granted. A client that may not write then never expects one. */
  recordLoad(): void {
    this.#credit = Math.min(this.#credit + CREDIT_PER_MISS, MAX_CREDIT);
  }
}
