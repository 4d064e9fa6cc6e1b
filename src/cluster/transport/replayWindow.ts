/**
 * Sliding-window replay protection, as in IPsec (RFC 4303). A sender's counter only increases, but
 * datagrams can be reordered, so the last `WINDOW` counters are tracked in a bitmap. Anything older
 * counts as seen.
 *
 *            top - WINDOW                        top
 *   seen ... |  bits: seen or not               | not seen ...
 */

/** Number of counters tracked. */
export const WINDOW = 1_024;

/** The replay window for one sender. */
export class ReplayWindow {
  /** Bit n is set if the counter `top - n` has been seen. */
  #bits = BigInt.asUintN(WINDOW, -1n);
  /** The highest counter seen. */
  #top: number;

  /** Counters up to and including `floor` count as seen. */
  constructor(floor: number) {
    this.#top = floor;
  }

  /** Marks the counter as seen, and returns whether it was new. */
  admit(counter: number): boolean {
    if (counter > this.#top) {
      const shift = BigInt(Math.min(WINDOW, counter - this.#top));
      this.#bits = BigInt.asUintN(WINDOW, this.#bits << shift);
      this.#top = counter;
    }
    if (this.#top - counter >= WINDOW) return false;
    const before = this.#bits;
    this.#bits |= 1n << BigInt(this.#top - counter);
    return this.#bits !== before;
  }
}
