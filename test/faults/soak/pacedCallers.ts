/**
 * Callers that back off on a slow machine. Otherwise their load would take the CPU time that a
 * starting node or a migration needs, and the nodes would keep declaring each other dead.
 */
import { setTimeout as wait } from 'node:timers/promises';
import type { Results } from '../cluster/results.js';
import { Callers } from '../cluster/strong/callers.js';

/** Each step is followed by a pause, which is as long as a tick if steps typically take this. */
const SLOW_STEP_MS = 100;
const MAX_PAUSE_MS = 4000;
const STEPS_OBSERVED = 100;

export class PacedCallers extends Callers {
  readonly #durationsMs: number[] = [];
  readonly #pauseFactor: number;

  constructor(results: Results, tickMs: number) {
    super(results, tickMs);
    this.#pauseFactor = tickMs / SLOW_STEP_MS;
  }

  override add(step: (tick: number) => Promise<unknown>): void {
    super.add(async (tick) => {
      const startMs = performance.now();
      await step(tick);
      if (this.#durationsMs.push(performance.now() - startMs) > STEPS_OBSERVED)
        this.#durationsMs.shift();
      await wait(Math.min(MAX_PAUSE_MS, this.#pauseFactor * this.#typicalMs()));
    });
  }

  /** The lower quartile, which a fault of one node hardly changes. */
  #typicalMs(): number {
    return this.#durationsMs.toSorted((a, b) => a - b)[this.#durationsMs.length >> 2] ?? 0;
  }
}
