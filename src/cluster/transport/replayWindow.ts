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
const WORD = 32;

/** The replay window for one sender. */
export class ReplayWindow {
  readonly #bits = new Uint32Array(WINDOW / WORD);
  /** The highest counter seen. */
  #top: number;

  /** Counters up to and including `floor` count as seen. */
  constructor(floor: number) {
    this.#top = floor;
    this.#bits.fill(0xffff_ffff);
  }

  /** Marks the counter as seen, and returns whether it was new. */
  admit(counter: number): boolean {
    if (counter > this.#top) {
      this.#advance(counter);
      return true;
    }
    if (this.#top - counter >= WINDOW || this.#seen(counter)) return false;
    this.#mark(counter);
    return true;
  }

  #advance(counter: number): void {
    const fresh = Math.min(WINDOW, counter - this.#top);
    for (let step = 1; step <= fresh; step++) this.#clear(counter - fresh + step);
    this.#top = counter;
    this.#mark(counter);
  }

  #seen(counter: number): boolean {
    const at = counter % WINDOW;
    return (((this.#bits[Math.floor(at / WORD)] ?? 0) >>> (at % WORD)) & 1) === 1;
  }

  #mark(counter: number): void {
    const at = counter % WINDOW;
    const word = Math.floor(at / WORD);
    this.#bits[word] = (this.#bits[word] ?? 0) | (1 << (at % WORD));
  }

  #clear(counter: number): void {
    const at = counter % WINDOW;
    const word = Math.floor(at / WORD);
    this.#bits[word] = (this.#bits[word] ?? 0) & ~(1 << (at % WORD));
  }
}
