/**
 * Caffeine's 4-bit count-min sketch (`FrequencySketch.java`). A key has four counters, one in each
 * quarter of a block of eight 64-bit words, and its frequency is their minimum. All counters are
 * halved after ten times the capacity in increments.
 *
 *     block   | words 0 1 | words 2 3 | words 4 5 | words 6 7 |   a word has 16 counters
 *                 ^           ^           ^           ^
 */
const COUNTERS_PER_KEY = 4;
const COUNTER_MAX = 15;
const WORDS_PER_BLOCK = 8;
const SAMPLE_FACTOR = 10;
/** Masks for the lowest bit, and the lowest three bits, of each counter in 32 bits. */
const ODD_BITS = 0x1111_1111;
const HALVED_BITS = 0x7777_7777;

function popCount(word: number): number {
  let bits = word - ((word >>> 1) & 0x5555_5555);
  bits = (bits & 0x3333_3333) + ((bits >>> 2) & 0x3333_3333);
  return Math.imul((bits + (bits >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}

/** The low bits of this hash select the block. */
function blockHash(word: number): number {
  let x = word;
  x = Math.imul(x ^ (x >>> 17), 0xed5a_d4bb);
  x = Math.imul(x ^ (x >>> 11), 0xac4c_1b51);
  return x ^ (x >>> 15);
}

/** Each byte of this hash selects one counter in the block. */
function counterHash(hash: number): number {
  const x = Math.imul(hash, 0x3184_8bab);
  return x ^ (x >>> 14);
}

export class Sketch {
  /** The number of increments between halvings. */
  readonly sampleSize: number;
  /** The 64-bit words as 32-bit halves, low half first. */
  readonly #halves: Uint32Array;
  readonly #blockMask: number;
  readonly #salt: number;
  #increments = 0;

  /** `salt` is any 32-bit value and determines which keys collide. */
  constructor(capacity: number, salt: number) {
    const words = Math.max(WORDS_PER_BLOCK, 2 ** Math.ceil(Math.log2(capacity)));
    this.#halves = new Uint32Array(words * 2);
    this.#blockMask = words / WORDS_PER_BLOCK - 1;
    this.#salt = salt;
    this.sampleSize = capacity * SAMPLE_FACTOR;
  }

  /** The estimated recent frequency of `key`, from 0 to 15. */
  frequency(key: number): number {
    const hash = blockHash(key ^ this.#salt);
    const chosen = counterHash(hash);
    const block = (hash & this.#blockMask) * WORDS_PER_BLOCK;
    let min = COUNTER_MAX;
    for (let i = 0; i < COUNTERS_PER_KEY; i++) {
      const bits = chosen >>> (i << 3);
      const counter = (bits >>> 1) & 15;
      const half = (block + (bits & 1) + (i << 1)) * 2 + (counter >>> 3);
      const count = ((this.#halves[half] as number) >>> ((counter & 7) << 2)) & COUNTER_MAX;
      if (count < min) min = count;
    }
    return min;
  }

  increment(key: number): void {
    const hash = blockHash(key ^ this.#salt);
    const chosen = counterHash(hash);
    const block = (hash & this.#blockMask) * WORDS_PER_BLOCK;
    let isAdded = false;
    for (let i = 0; i < COUNTERS_PER_KEY; i++) {
      const bits = chosen >>> (i << 3);
      const counter = (bits >>> 1) & 15;
      const half = (block + (bits & 1) + (i << 1)) * 2 + (counter >>> 3);
      const shift = (counter & 7) << 2;
      const word = this.#halves[half] as number;
      if (((word >>> shift) & COUNTER_MAX) === COUNTER_MAX) continue;
      this.#halves[half] = word + (1 << shift);
      isAdded = true;
    }
    if (isAdded && ++this.#increments === this.sampleSize) this.#halve();
  }

  #halve(): void {
    const halves = this.#halves;
    let odd = 0;
    for (let i = 0; i < halves.length; i++) {
      const word = halves[i] as number;
      odd += popCount(word & ODD_BITS);
      halves[i] = (word >>> 1) & HALVED_BITS;
    }
    this.#increments = (this.#increments - (odd >>> 2)) >>> 1;
  }
}
