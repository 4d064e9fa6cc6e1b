/** Gives a test node the test's time, which is `Date.now()` whether that is fake or not. */
import { ignore } from '../base/ignore.js';
import type { Timer } from '../base/timers.js';
import type { StrongClient } from '../client/index.js';
import { nodeRuntime } from '../client/platform/nodeRuntime.js';
import { ageStrongKeys } from './strongKeys.js';

const { clock, timers } = nodeRuntime;
/** Without requests the node still needs the time, to report expired keys. */
const SYNC_MS = 50;
/** Real clocks differ by their rounding, which is no jump. */
const MIN_JUMP_MS = 3;

export class TestTime {
  readonly shared = new BigInt64Array(new SharedArrayBuffer(8));
  /** How far the test's time was ahead of real time at the last look, at most. */
  #leadMs = Number.POSITIVE_INFINITY;
  #lastMs = 0;
  #jumps = 0;
  #strong: StrongClient | undefined;
  #aged: Promise<void> = Promise.resolve();
  #timer: Timer | undefined;

  constructor() {
    this.#look();
  }

  start(strong: StrongClient): void {
    this.#strong = strong;
    this.#timer = timers.every(SYNC_MS, () => this.#look()).unref();
  }

  stop(): void {
    this.#strong = undefined;
    this.#timer?.cancel();
  }

  /** Changes whenever the test has advanced its time. */
  readonly countJumps = (): number => {
    this.#look();
    return this.#jumps;
  };

  /** Resolves when the node has caught up with the test's time. */
  sync(): Promise<void> {
    this.#look();
    return this.#aged;
  }

  #look(): void {
    const beforeMs = clock.monotonicMs();
    const nowMs = Math.floor(clock.nowMs());
    Atomics.store(this.shared, 0, BigInt(Math.max(0, nowMs)));
    // The thread may pause between two readings, so the least lead is compared with the greatest.
    const jumpMs = Math.ceil(nowMs - clock.monotonicMs() - this.#leadMs);
    this.#leadMs = nowMs - beforeMs;
    const stepMs = nowMs - this.#lastMs;
    this.#lastMs = nowMs;
    const strong = this.#strong;
    if (jumpMs < MIN_JUMP_MS || strong === undefined) return;
    this.#jumps++;
    // It fails only if the node has stopped, which the test's own calls report.
    this.#aged = this.#aged.then(() => ageStrongKeys(strong, stepMs)).catch(ignore);
  }
}
