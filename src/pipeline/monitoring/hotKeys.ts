/**
 * Estimates the request rates of one thread's most frequent keys.
 *
 * Every request is sampled with the same probability, however its client batches, and is weighted
 * by the inverse of it (Horvitz and Thompson, 1952). The sample has two stages, so that most frames
 * are never parsed: a frame is chosen in proportion to its size, and then each of its requests in
 * inverse proportion. The probability follows the load, so the cost per second is constant.
 *
 * The samples are counted in two tables, for the current and the previous half minute. A full table
 * drops its less frequent half, so a count can be too low but is never inherited from another key.
 */
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { SampledKey } from './sampledKey.js';

const MIN_INTERVAL = 8;
/** So many samples double the interval, and each second halves it. */
const SAMPLES_PER_SECOND = 128;
/** The size of a short request. A wrong guess changes the cost, but not the estimates. */
const REQUEST_BYTES = 32;
/** The most requests that are parsed for one sample. */
const MAX_STRIDE = 32;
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
  /** One in so many requests is sampled, and one in `#stride` of a chosen frame. */
  #interval = MIN_INTERVAL;
  #stride = 1;
  #dueWeight = 0;
  /** The last change of the interval, and the requests and keys sampled since then. */
  #adjustedMs = 0;
  #picks = 0;
  #keys = 0;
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
   * Call once for the requests that arrive together, with their size and the monotonic time. Mostly
   * returns 0; otherwise pass those that `picks` selects to `add`, with the result as their weight.
   */
  weigh(bytes: number, nowMs: number): number {
    const weight = this.#dueWeight || this.#draw(bytes, nowMs);
    this.#dueWeight = 0;
    return weight;
  }

  /** Stands for a call of `weigh` that returns 0. If it returns false, `weigh` must follow. */
  trySkip(bytes: number, nowMs: number): boolean {
    this.#dueWeight ||= this.#draw(bytes, nowMs);
    return this.#dueWeight === 0;
  }

  #draw(bytes: number, nowMs: number): number {
    const samples = Math.max(this.#picks, this.#keys);
    if (samples >= SAMPLES_PER_SECOND || nowMs - this.#adjustedMs >= 1000)
      this.#adjustInterval(samples, nowMs);
    const stride = Math.min(1 + ((bytes / REQUEST_BYTES) | 0), MAX_STRIDE);
    if (this.#random.fraction() * this.#interval >= stride) return 0;
    this.#stride = Math.min(stride, this.#interval);
    return this.#interval;
  }

  #adjustInterval(samples: number, nowMs: number): void {
    const growth = 1 + samples / SAMPLES_PER_SECOND;
    const decay = 2 ** (Math.max(0, nowMs - this.#adjustedMs) / 1000);
    this.#interval = Math.max(MIN_INTERVAL, Math.round((this.#interval * growth) / decay));
    this.#adjustedMs = Math.max(nowMs, this.#adjustedMs);
    this.#picks = this.#keys = 0;
  }

  /** Call for each request of a chosen frame. The answer holds for all its keys. */
  picks(): boolean {
    const isPicked = this.#random.below(this.#stride) === 0;
    if (isPicked) this.#picks++;
    return isPicked;
  }

  add(key: SampledKey, isWrite: boolean, weight: number): void {
    const count = this.#countOf(key);
    this.#keys++;
    count.samples++;
    count.requests += weight;
    if (isWrite) count.writes += weight;
  }

  #countOf(key: SampledKey): Count {
    this.#rotate(this.#clock.monotonicMs());
    const known = this.#current.get(hotKeyId(key));
    if (known !== undefined) return known;
    if (this.#current.size >= TABLE_KEYS) {
      const ranked = [...this.#current].sort((a, b) => b[1].requests - a[1].requests);
      this.#current = new Map(ranked.slice(0, TABLE_KEYS / 2));
    }
    const count = { key: key.key, strong: key.strong, samples: 0, requests: 0, writes: 0 };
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
