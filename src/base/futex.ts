/**
 * A futex-style event counter in shared memory. A producer changes shared state and calls `notify`.
 * A consumer reads `value` *before* checking that state and then waits on the value it read, so an
 * update between the check and the wait is never missed.
 */
/// <reference lib="es2024.sharedmemory" />

/** Wraps one shared word. Each thread creates its own instance. */
export class Futex {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #index: number;

  constructor(words: Int32Array<SharedArrayBuffer>, index: number) {
    this.#words = words;
    this.#index = index;
  }

  /** Read this before checking the shared state, then pass it to `wait` or `waitAsync`. */
  get value(): number {
    return Atomics.load(this.#words, this.#index);
  }

  /** Increments the counter and wakes all waiters. */
  notify(): void {
    Atomics.add(this.#words, this.#index, 1);
    Atomics.notify(this.#words, this.#index);
  }

  /** Calls back once, asynchronously, when the value differs from `expected` or time is up. */
  waitAsync(expected: number, callback: () => void, timeoutMs?: number): void {
    const result = Atomics.waitAsync(this.#words, this.#index, expected, timeoutMs);
    if (result.async) void result.value.then(callback);
    else queueMicrotask(callback);
  }

  /** Blocks the thread until the value differs from `expected` or `timeoutMs` elapses. */
  wait(expected: number, timeoutMs: number): void {
    Atomics.wait(this.#words, this.#index, expected, timeoutMs);
  }
}

let neverNotified: Futex | undefined;

/** Blocks the thread. */
export function pause(ms: number): void {
  neverNotified ??= new Futex(new Int32Array(new SharedArrayBuffer(4)), 0);
  neverNotified.wait(0, ms);
}
