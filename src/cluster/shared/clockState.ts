/**
 * How this node's clock compares with the cluster's, in memory shared by all threads. The
 * `ClockMonitor` measures it, and every thread checks it before it stamps or accepts a write.
 *
 *   0 time of the peers' highest version u64, ms | 8 skew i32, ms | 12 max skew i32, ms
 *   16 cluster time minus monotonic time i32, ms | 20 clock spread i32, ms
 *   24 future writes rejected i32
 */
import type { Clock } from '../../base/clock.js';

const PEER_VERSION_MS_AT = 0;
const SKEW = 2;
const MAX_SKEW = 3;
const CLUSTER_TIME_OFFSET = 4;
const CLOCK_SPREAD = 5;
const FUTURE_WRITES_REJECTED = 6;
/** Disables the skew limit. */
const UNLIMITED_SKEW_MS = 2 ** 31 - 1;

export class ClockState {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;
  #clockCheckedMs = 0;

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#words = new Int32Array(buffer, at);
    this.#longs = new BigUint64Array(buffer, at);
  }

  /** Called once, before the memory is shared. */
  setMaxSkew(maxSkewMs: number): void {
    this.#words[MAX_SKEW] = Math.min(maxSkewMs, UNLIMITED_SKEW_MS);
  }

  get maxSkewMs(): number {
    return this.#words[MAX_SKEW] ?? 0;
  }

  /**
   * How far ahead of `nowMs` a replicated version may be. That is the skew limit, counted from the
   * peers' highest version if a clock that has since been corrected put it beyond that limit.
   */
  maxVersionLeadMs(nowMs: number): number {
    const { maxSkewMs } = this;
    const leadMs = Number(Atomics.load(this.#longs, PEER_VERSION_MS_AT / 8)) - nowMs;
    return leadMs > maxSkewMs ? leadMs + maxSkewMs : maxSkewMs;
  }

  /** Records the time of a version held by a peer whose clock is right. Main thread only. */
  raisePeerVersionTime(timeMs: number): void {
    if (timeMs > Atomics.load(this.#longs, PEER_VERSION_MS_AT / 8))
      Atomics.store(this.#longs, PEER_VERSION_MS_AT / 8, BigInt(timeMs));
  }

  /** How far this node's clock is ahead of the cluster median; negative if behind. */
  get skewMs(): number {
    return Atomics.load(this.#words, SKEW);
  }

  setSkew(skewMs: number): void {
    const clamped = Math.max(-UNLIMITED_SKEW_MS, Math.min(UNLIMITED_SKEW_MS, Math.round(skewMs)));
    Atomics.store(this.#words, SKEW, clamped);
  }

  /** Whether the clock skew exceeds the limit, in which case this node rejects writes. */
  get isSkewExceeded(): boolean {
    return Math.abs(this.skewMs) > this.maxSkewMs;
  }

  /** By how much the clocks of any two members may differ, as last measured. */
  get clockSpreadMs(): number {
    return Atomics.load(this.#words, CLOCK_SPREAD);
  }

  /** A clock that is further off than `maxSkewMs` stamps no writes. */
  setClockSpread(spreadMs: number): void {
    const limitMs = Math.min(2 * this.maxSkewMs, UNLIMITED_SKEW_MS);
    Atomics.store(this.#words, CLOCK_SPREAD, Math.min(Math.ceil(spreadMs), limitMs));
  }

  /** Records the cluster's median time as an offset from the process-wide monotonic clock. */
  setClusterTime(clusterMs: number, monotonicMs: number): void {
    Atomics.store(this.#words, CLUSTER_TIME_OFFSET, (clusterMs - monotonicMs) | 1);
  }

  /**
   * Lets any thread detect a clock jump before the main thread does. Otherwise every write until
   * then would get a wrong timestamp. `nowMs` is the wall time just read.
   */
  detectClockJump(nowMs: number, clock: Clock): void {
    if (nowMs === this.#clockCheckedMs) return;
    this.#clockCheckedMs = nowMs;
    const offsetMs = Atomics.load(this.#words, CLUSTER_TIME_OFFSET);
    const skewMs = (nowMs - clock.monotonicMs() - offsetMs) | 0;
    if (offsetMs === 0 || Math.abs(skewMs) <= this.maxSkewMs || this.isSkewExceeded) return;
    // A pause between the two clock reads looks like a jump back, but not in the opposite order.
    const monotonicMs = clock.monotonicMs();
    this.setSkew(skewMs > 0 ? skewMs : Math.min(0, (clock.nowMs() - monotonicMs - offsetMs) | 0));
  }

  /** Counts a replicated write rejected for its future timestamp. */
  countFutureWriteRejected(): void {
    Atomics.add(this.#words, FUTURE_WRITES_REJECTED, 1);
  }

  /** Wraps at 2^32. */
  get futureWritesRejected(): number {
    return Atomics.load(this.#words, FUTURE_WRITES_REJECTED) >>> 0;
  }
}
