/** Time source. Injected wherever time matters, so that tests and the simulator control it. */

export interface Clock {
  /** Wall-clock time in Unix milliseconds; may jump when the system clock is set. */
  nowMs(): number;
  /** Monotonic time in fractional milliseconds since an arbitrary origin. */
  monotonicMs(): number;
  /** The total time for which this thread's event loop has waited, if that is known. */
  idleMs?(): number | undefined;
}

/** The system clock with its monotonic time from `source`, even if tests replace the global one. */
export function clockOf(source: { now(): number }): Clock {
  return { nowMs: () => Date.now(), monotonicMs: () => source.now() };
}

const { nodeTiming } = performance as { readonly nodeTiming?: { readonly idleTime: number } };

export const systemClock: Clock = { ...clockOf(performance), idleMs: () => nodeTiming?.idleTime };

/** Tells the first event after a wait from those of a busy thread, which are worth batching. */
export class IdleWatch {
  readonly #clock: Clock;
  #idleMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the thread's event loop has waited since the last call. */
  hasWaited(): boolean {
    const before = this.#idleMs;
    this.#idleMs = this.#clock.idleMs?.();
    return this.#idleMs !== before;
  }
}

/** Unlike `instanceof`, this also holds for a date from another realm. */
export function isDate(value: unknown): value is Date {
  return typeof value === 'object' && Object.prototype.toString.call(value) === '[object Date]';
}
