/**
 * Tells whether a call comes from the loader of a batch. That loader holds the leases of all its
 * keys, so it must not wait for one of them, as it would if one row refers to another.
 */

/** One call of a batch's loader. */
export type BatchRun = object;

/** The part of `AsyncLocalStorage` that is needed. */
interface Storage<T> {
  run<R>(store: T, task: () => R): R;
  getStore(): T | undefined;
  disable(): void;
}

const NONE: readonly BatchRun[] = [];

export class BatchScope {
  readonly #storage: Storage<readonly BatchRun[]> | undefined;
  readonly #running = new Set<BatchRun>();

  /** A browser has no storage. Any call that begins while a loader runs may then be its own. */
  constructor(storage?: Storage<readonly BatchRun[]>) {
    this.#storage = storage;
  }

  /** The running loaders that the current code belongs to. */
  enclosing(): readonly BatchRun[] {
    if (this.#running.size === 0) return NONE;
    if (this.#storage === undefined) return [...this.#running];
    return this.#storage.getStore()?.filter((run) => this.#running.has(run)) ?? NONE;
  }

  /** Calls `task`. All that it starts belongs to `run`, until `leave`. */
  enter<T>(run: BatchRun, task: () => T): T {
    this.#running.add(run);
    return this.#storage ? this.#storage.run([...this.enclosing(), run], task) : task();
  }

  leave(run: BatchRun): void {
    // Before Node 24, an enabled storage slows down every promise of the process.
    if (this.#running.delete(run) && this.#running.size === 0) this.#storage?.disable();
  }
}
