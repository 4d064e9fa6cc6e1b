/**
 * Shared-memory work queue and progress counters for the loader threads.
 *
 *    0 next file i32 | 4 stop i32 | 64 per thread: the counters, f64 each
 */

const NEXT = 0;
const STOP = 1;
const HEADER_BYTES = 64;

export const LOAD_COUNTERS = [
  'bytes',
  'records',
  'applied',
  'rejected',
  'collected',
  'largest',
] as const;
/**
 * Bytes read, records read, records applied, and records that the store cannot hold. `collected`
 * depends on the pass: edited keys, lost keys, or bytes written since the resident set was saved.
 * `largest` is the length of the longest value.
 */
export type LoadCounter = (typeof LOAD_COUNTERS)[number];

/** Each thread constructs its own view over the shared buffer. */
export class LoadProgress {
  readonly buffer: SharedArrayBuffer;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #counters: Float64Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Int32Array(buffer, 0, HEADER_BYTES / 4);
    this.#counters = new Float64Array(buffer, HEADER_BYTES);
  }

  static create(threads: number): LoadProgress {
    return new LoadProgress(
      new SharedArrayBuffer(HEADER_BYTES + threads * LOAD_COUNTERS.length * 8),
    );
  }

  /** Claims the index of the next file to load. */
  claimFile(): number {
    return Atomics.add(this.#words, NEXT, 1);
  }

  get stopped(): boolean {
    return Atomics.load(this.#words, STOP) !== 0;
  }

  /** Asks all loaders to stop after their current file. */
  stop(): void {
    Atomics.store(this.#words, STOP, 1);
  }

  /** Not atomic: each thread updates only its own counters. */
  add(thread: number, counter: LoadCounter, count: number): void {
    const index = thread * LOAD_COUNTERS.length + LOAD_COUNTERS.indexOf(counter);
    this.#counters[index] = (this.#counters[index] ?? 0) + count;
  }

  /** Like `add`, for a counter that keeps a maximum. */
  raise(thread: number, counter: LoadCounter, value: number): void {
    this.add(thread, counter, Math.max(0, value - (this.#ofThreads(counter)[thread] ?? 0)));
  }

  /** Sums a counter over all threads. */
  sum(counter: LoadCounter): number {
    return this.#ofThreads(counter).reduce((sum, count) => sum + count, 0);
  }

  max(counter: LoadCounter): number {
    return Math.max(...this.#ofThreads(counter));
  }

  #ofThreads(counter: LoadCounter): Float64Array {
    const index = LOAD_COUNTERS.indexOf(counter);
    return this.#counters.filter((_, at) => at % LOAD_COUNTERS.length === index);
  }
}
