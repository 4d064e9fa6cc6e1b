/**
 * The budget of work of one request. Work is counted, not timed, so a request that succeeds on an
 * idle host also succeeds on a throttled one. A unit is about a microsecond of CPU time. Only a
 * long call (`redis/calls/attempt.ts`) gets more than its budget, for as long as it has time.
 *
 * Work that is charged is synchronous, so a thread has at most one running budget. Loops charge it
 * through `chargeWork`, and need not be handed it. Without a running budget, work is free.
 */
import { MIB } from './sizes.js';

export const DEFAULT_MAX_WORK = 1_000_000;
export const MIN_MAX_WORK = 1000;
export const MAX_MAX_WORK = 10_000_000;

/** In units. `npm run bench -- neighbour` shows the CPU time that a whole budget takes. */
export const COST = {
  /** Copying or comparing a byte. */
  byte: 0.0005,
  /** Decoding, hashing or searching a byte. */
  textByte: 0.004,
  /** An iteration of a loop that allocates nothing. */
  step: 0.015,
  /** Creating an object, such as a view, a string or the entry of a map. */
  object: 0.3,
  /** Making a string of some bytes, and finding it in a large map. */
  lookup: 0.5,
  /** Parsing or printing a number. */
  number: 0.5,
  /** Looking up and starting a command. */
  command: 2,
  /** Reading or writing a key in the store. */
  key: 4,
} as const;

/** The heap that a small object takes. */
export const OBJECT_BYTES = 128;

export interface WorkLimits {
  /** In units. */
  readonly maxWork: number;
  /** The heap that the objects of a request may take at one time. */
  readonly maxHeapBytes: number;
  /** The time limit of a long call. Without it, no call may exceed `maxWork`. */
  readonly maxCallMs?: number;
}

export const DEFAULT_WORK_LIMITS: WorkLimits = {
  maxWork: DEFAULT_MAX_WORK,
  maxHeapBytes: 64 * MIB,
};

/** The request must end without any effect. The message names the limit. */
export class OverBudgetError extends Error {
  override readonly name = 'OverBudgetError';
}

let running: WorkBudget | undefined;

export class WorkBudget {
  /** The units that have been charged. */
  used = 0;
  /** The objects that are counted as alive. Lower it when some have become garbage. */
  objects = 0;
  readonly #firstMaxWork: number;
  #maxWork: number;
  readonly maxHeapBytes: number;
  /** Beyond it, `charge` has more to do than to count. */
  #checkAt: number;
  #onProgress: (() => number) | undefined;

  /** `roleMaxWork` can only lower the limit. */
  constructor({ maxWork, maxHeapBytes }: WorkLimits, roleMaxWork = maxWork) {
    this.#maxWork = this.#firstMaxWork = Math.min(maxWork, roleMaxWork);
    this.maxHeapBytes = maxHeapBytes;
    this.#checkAt = this.#maxWork;
  }

  /** The units that may still be charged. */
  get left(): number {
    return Math.max(this.#maxWork - this.used, 0);
  }

  /** Sets the limit so that `units` are left, unless that is below the one that it began with. */
  extend(units: number): void {
    this.#maxWork = Math.max(this.#firstMaxWork, this.used + units);
  }

  /** Calls `task` after `units` of work, and again after as many as it returns. */
  every(units: number, task: () => number): void {
    this.#onProgress = task;
    this.#checkAt = Math.min(this.used + units, this.#maxWork);
  }

  /** Charges the work of `task`, which must be synchronous. Throws `OverBudgetError`. */
  run<T>(task: () => T): T {
    const outer = running;
    running = this;
    try {
      return task();
    } finally {
      running = outer;
    }
  }

  /** Throws `OverBudgetError`. */
  charge(units: number): void {
    this.used += units;
    if (this.used <= this.#checkAt) return;
    if (this.used > this.#maxWork) this.exceed();
    this.#checkAt = Math.min(this.used + (this.#onProgress?.() ?? 0), this.#maxWork);
  }

  exceed(): never {
    throw new OverBudgetError(`the request exceeds its budget of work (max-work ${this.#maxWork})`);
  }

  /** Charges the work and the memory of objects, before they are created. */
  chargeObjects(count: number): void {
    this.charge(count * COST.object);
    this.objects += count;
    if (this.objects * OBJECT_BYTES > this.maxHeapBytes) {
      const limit = `${Math.floor(this.maxHeapBytes / MIB)} MiB`;
      throw new OverBudgetError(`the request exceeds its budget of memory (${limit})`);
    }
  }
}

/** Charges the running budget. Throws `OverBudgetError`. */
export function chargeWork(units: number): void {
  running?.charge(units);
}

/** The limit of the running budget. */
export const maxHeapBytes = (): number => (running ?? DEFAULT_WORK_LIMITS).maxHeapBytes;

/** See `WorkBudget.chargeObjects`. */
export function chargeObjects(count: number): void {
  running?.chargeObjects(count);
}

/** Runs a task whose objects are garbage once it has returned. */
export function withTemporaryObjects<T>(task: () => T): T {
  const budget = running;
  if (budget === undefined) return task();
  const { objects } = budget;
  try {
    return task();
  } finally {
    budget.objects = objects;
  }
}

/** Runs a task that is bounded, and that only some requests happen to need, without a charge. */
export function withoutCharge<T>(task: () => T): T {
  const outer = running;
  running = undefined;
  try {
    return task();
  } finally {
    running = outer;
  }
}
