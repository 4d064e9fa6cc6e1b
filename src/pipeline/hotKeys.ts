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
import { u32At } from '../protocol/bytes.js';
import { commandOf, isRouted, isWrite } from '../protocol/commands.js';
import { RequestReader } from '../protocol/requestReader.js';
import { FLAG_INSPECT, REQUEST_HEADER_BYTES, SIZE_AT } from '../protocol/wire.js';
import { BACKUP, type Principal } from '../security/principal.js';
import { sampledKey } from './sampledKey.js';

const FRAME_INTERVAL = 32;
/** Of a second's candidate frames, so many are all sampled, then as many at 1/2, 1/3 and so on. */
const CANDIDATES_PER_STEP = 64;
const WINDOW_MS = 30_000;
/** Keeps the rates of the first samples from being extrapolated. */
const MIN_SPAN_MS = 1000;
const TABLE_KEYS = 256;

export interface HotKey {
  /** See `sampledKey`. */
  readonly key: string;
  readonly samples: number;
  readonly perSecond: number;
  readonly writesPerSecond: number;
}

interface Count {
  samples: number;
  requests: number;
  writes: number;
}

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

  /** Call for every authorized frame; most are skipped. */
  sample(principal: Principal, frame: Uint8Array): void {
    if (this.#skip-- > 0) return;
    this.#skip = this.#random.below(2 * FRAME_INTERVAL - 1);
    if (principal.kind !== 'client' || principal === BACKUP) return;
    const thinning = this.#nextThinning();
    if (this.#random.below(thinning) === 0) this.#sampleRequest(frame, thinning * FRAME_INTERVAL);
  }

  /** Counts a candidate frame, and returns the inverse of the probability to sample it with. */
  #nextThinning(): number {
    const second = Math.floor(this.#clock.monotonicMs() / 1000);
    if (second !== this.#second) this.#candidates = 0;
    this.#second = second;
    return Math.ceil(++this.#candidates / CANDIDATES_PER_STEP);
  }

  /** `frames` is the number of frames that this one stands for. */
  #sampleRequest(frame: Uint8Array, frames: number): void {
    const offsets: number[] = [];
    for (let at = 0; at + REQUEST_HEADER_BYTES <= frame.length; ) {
      offsets.push(at);
      at += Math.max(REQUEST_HEADER_BYTES, u32At(frame, at + SIZE_AT));
    }
    const request = new RequestReader(frame);
    request.reset(offsets[this.#random.below(Math.max(1, offsets.length))] ?? 0, frame.length);
    if (!request.next() || !isRouted(request.opcode) || request.namespace !== 0) return;
    if (request.keyAt === request.valueAt) return;
    if (request.flags & FLAG_INSPECT && commandOf(request.opcode)?.category === 'read') return;
    const count = this.#countOf(sampledKey(frame, request.keyAt, request.valueAt));
    const weight = offsets.length * frames;
    count.samples++;
    count.requests += weight;
    if (isWrite(request.opcode)) count.writes += weight;
  }

  #countOf(key: string): Count {
    this.#rotate(this.#clock.monotonicMs());
    const known = this.#current.get(key);
    if (known !== undefined) return known;
    if (this.#current.size >= TABLE_KEYS) {
      const ranked = [...this.#current].sort((a, b) => b[1].requests - a[1].requests);
      this.#current = new Map(ranked.slice(0, TABLE_KEYS / 2));
    }
    const count = { samples: 0, requests: 0, writes: 0 };
    this.#current.set(key, count);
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
    return [...this.#previous, ...this.#current].map(([key, { samples, requests, writes }]) => {
      return { key, samples, perSecond: requests / seconds, writesPerSecond: writes / seconds };
    });
  }
}
