/**
 * Lets a consumer that polls while it is busy sleep while it is idle. Producers wake it only if
 * this shared flag is set, so under load they pay one load and no system call.
 *
 *   consumer: set the flag, then look for work      producer: publish work, then read the flag
 *
 * All four accesses are sequentially consistent, so at least one side sees the other's store, as in
 * Dekker's algorithm: the consumer finds the work and stays awake, or the producer finds the flag.
 * The wake-up itself goes through a `Futex`, whose value the consumer reads beforehand.
 */
export class SleepFlag {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #index: number;

  constructor(words: Int32Array<SharedArrayBuffer>, index: number) {
    this.#words = words;
    this.#index = index;
  }

  /** Returns true if the consumer may sleep: any work that `hasWork` missed will wake it. */
  trySleep(hasWork: () => boolean): boolean {
    Atomics.store(this.#words, this.#index, 1);
    if (!hasWork()) return true;
    this.clear();
    return false;
  }

  /** Called by the consumer when it polls again. */
  clear(): void {
    Atomics.store(this.#words, this.#index, 0);
  }

  /** Called after publishing work. Returns true to the one producer that must wake the consumer. */
  take(): boolean {
    // The load keeps the cache line shared while the consumer is awake.
    if (Atomics.load(this.#words, this.#index) === 0) return false;
    return Atomics.exchange(this.#words, this.#index, 0) !== 0;
  }
}
