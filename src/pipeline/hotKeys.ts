/**
 * Estimates the request rates of one thread's most frequent keys.
 *
 * About one client frame in 32 is sampled, at random so that periodic traffic does not bias the
 * result. One random request of it stands for all its requests and for the frames in between. Under
 * heavy load the samples are thinned further, and each is weighted by the inverse of its
 * probability (Horvitz and Thompson, 1952), so the cost grows only with the logarithm of the load.
 *
 * The samples are counted in two tables, for the current and the previous half minute. A full table
 * drops its less frequent half, so a count can be too low but is never inherited from another key.
 */
import type { Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import type { SampledKey } from './sampledKey.js';

const FRAME_INTERVAL = 32;
/** Of a second's candidate frames, so many are all sampled, then as many at 1/2, 1/3 and so on. */
const CANDIDATES_PER_STEP = 64;
const WINDOW_MS = 30_000;
/** Keeps the rates of the first samples from being extrapolated. */
const MIN_SPAN_MS = 1000;
const TABLE_KEYS = 256;

export interface HotKey extends SampledKey {
  readonly samples: number;
  readonly perSecond: number;
  readonly writesPerSecond: number;
}

interface Count extends SampledKey {
  samples: number;
  requests: number;
  writes: number;
}

/** A strong key and a key of the cache may have the same name. */
export const hotKeyId = ({ key, strong }: SampledKey): string => (strong ? 's' : 'c') + key;

export class HotKeys {
  readonly #clock: Clock;
  readonly #random: Random;
  #skip = 0;
  #second = 0;
  #candidates = 0;
  #current = new Map<string, Count>();
  #previous = new Map<string, Count>();
  /** The start of the current window, on the monotonic clock. */
  #startMs = Number.NEGATIVE_INFINITY;

  /** `random` need not be cryptographically secure. */
  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /**
   * Call once for the requests that arrive together. Mostly returns 0; otherwise pass a random one
   * of them to `add`, with the result times their number as its weight.
   */
  weigh(): number {
    if (this.#skip-- > 0) return 0;
    this.#skip = this.#random.below(2 * FRAME_INTERVAL - 1);
    const thinning = this.#nextThinning();
    return this.#random.below(thinning) === 0 ? thinning * FRAME_INTERVAL : 0;
  }

  /** Chooses the request to `add`: a random index below `count`. */
  choose(count: number): number {
    return this.#random.below(Math.max(1, count));
  }

  add(key: SampledKey, isWrite: boolean, weight: number): void {
    const count = this.#countOf(key);
    count.samples++;
    count.requests += weight;
    if (isWrite) count.writes += weight;
  }

  /** Counts a candidate frame, and returns the inverse of the probability to sample it with. */
  #nextThinning(): number {
    const second = Math.floor(this.#clock.monotonicMs() / 1000);
    if (second !== this.#second) this.#candidates = 0;
    this.#second = second;
    return Math.ceil(++this.#candidates / CANDIDATES_PER_STEP);
  }

  #countOf(key: SampledKey): Count {
    this.#rotate(this.#clock.monotonicMs());
    const known = this.#current.get(hotKeyId(key));
    if (known !== undefined) return known;
    if (this.#current.size >= TABLE_KEYS) {
      const ranked = [...this.#current].sort((a, b) => b[1].requests - a[1].requests);
      this.#current = new Map(ranked.slice(0, TABLE_KEYS / 2));
    }
    const count = { ...key, samples: 0, requests: 0, writes: 0 };
    this.#current.set(hotKeyId(key), count);
    return count;
  }

  #rotate(nowMs: number): void {
    const ageMs = nowMs - this.#startMs;
    if (ageMs < WINDOW_MS) return;
    const isAdjacent = ageMs < 2 * WINDOW_MS;
    this.#previous = isAdjacent ? this.#current : new Map();
    this.#current = new Map();
    this.#startMs = isAdjacent ? this.#startMs + WINDOW_MS : nowMs;
  }

  /** The rates over the last 30 to 60 seconds, in no order. A key may be listed twice. */
  rates(): HotKey[] {
    const nowMs = this.#clock.monotonicMs();
    if (this.#current.size + this.#previous.size > 0) this.#rotate(nowMs);
    const spanMs = nowMs - this.#startMs + (this.#previous.size > 0 ? WINDOW_MS : 0);
    const seconds = Math.max(MIN_SPAN_MS, spanMs) / 1000;
    const counts = [...this.#previous.values(), ...this.#current.values()];
    return counts.map(({ requests, writes, ...key }) => {
      return { ...key, perSecond: requests / seconds, writesPerSecond: writes / seconds };
    });
  }
}
