/**
 * How the server threads and the replicator wake each other, in memory shared by all threads.
 * Threads that wait for acknowledgements wait on the change counter, and the replicator waits on
 * the wake counter. The flags tell the replicator why it was woken.
 *
 *   0 change counter i32 | 4 wake counter i32 | 8 sleep flag i32 | 12 fan-out requested i32
 *   16 release requested i32 | 20 tick requested i32 | 24 late writes i32 | 28 full feed i32
 */
import { Futex } from '../../base/futex.js';
import { SleepFlag } from '../../base/sleepFlag.js';

const CHANGE_COUNT = 0;
const WAKE_COUNT = 1;
const SLEEP_FLAG = 2;
const FAN_OUT_REQUESTED = 3;
const RELEASE_REQUESTED = 4;
const TICK_REQUESTED = 5;
const LATE_WRITES = 6;
const FULL_FEED = 7;

export class Wakeups {
  /** Set while the replicator does not poll the feeds. */
  readonly sleepFlag: SleepFlag;
  /** Notified when the progress changes. Read its value before checking progress. */
  readonly changed: Futex;
  /** Notified when the replicator has work. */
  readonly wake: Futex;
  readonly #words: Int32Array<SharedArrayBuffer>;
  #isBatching = false;
  #hasBatchedChanges = false;

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#words = new Int32Array(buffer, at);
    this.changed = new Futex(this.#words, CHANGE_COUNT);
    this.wake = new Futex(this.#words, WAKE_COUNT);
    this.sleepFlag = new SleepFlag(this.#words, SLEEP_FLAG);
  }

  /**
   * Wakes the replicator because a request is waiting for acknowledgements. If that is only for
   * durable writes, it leaves the writes of the cache to their threads.
   */
  wakeReplicator(isOnlyDurable = false): void {
    if (!isOnlyDurable) Atomics.store(this.#words, FAN_OUT_REQUESTED, 1);
    this.wake.notify();
  }

  /** Whether any wake-up since the last call was for more than durable writes. */
  takeFanOutRequest(): boolean {
    return Atomics.exchange(this.#words, FAN_OUT_REQUESTED, 0) !== 0;
  }

  /** Asks the replicator to free the confirmed records, before a feed fills up. */
  requestRelease(): void {
    if (Atomics.exchange(this.#words, RELEASE_REQUESTED, 1) === 0) this.wake.notify();
  }

  takeReleaseRequest(): boolean {
    return Atomics.exchange(this.#words, RELEASE_REQUESTED, 0) !== 0;
  }

  /** Called for a write that may be waiting for room in its feed. */
  reportFullFeed(): void {
    Atomics.store(this.#words, FULL_FEED, 1);
    this.requestRelease();
  }

  takeFullFeed(): boolean {
    return Atomics.exchange(this.#words, FULL_FEED, 0) !== 0;
  }

  /** Called after publishing work for the replicator's housekeeping. */
  requestTick(): void {
    if (Atomics.exchange(this.#words, TICK_REQUESTED, 1) === 0) this.wakeReplicator();
  }

  takeTickRequest(): boolean {
    return Atomics.exchange(this.#words, TICK_REQUESTED, 0) !== 0;
  }

  /**
   * Records that writes arrived under an older topology, so current owners may have missed them.
   */
  markLateWrites(): void {
    Atomics.store(this.#words, LATE_WRITES, 1);
    this.requestTick();
  }

  /** Returns and clears the flag set by `markLateWrites`. */
  takeLateWrites(): boolean {
    return Atomics.exchange(this.#words, LATE_WRITES, 0) !== 0;
  }

  /** Called after publishing a write that no request waits for. */
  wakeIfAsleep(): void {
    if (this.sleepFlag.take()) this.wakeReplicator();
  }

  /** Runs `work`, and wakes the waiting threads once for all acknowledgements that it records. */
  batchAcks(work: () => void): void {
    const wasBatching = this.#isBatching;
    this.#isBatching = true;
    try {
      work();
    } finally {
      this.#isBatching = wasBatching;
      if (this.#hasBatchedChanges) this.notifyAck();
    }
  }

  /** Wakes the threads that wait for acknowledgements, at the end of the batch if one is open. */
  notifyAck(): void {
    this.#hasBatchedChanges = this.#isBatching;
    if (!this.#isBatching) this.changed.notify();
  }
}
