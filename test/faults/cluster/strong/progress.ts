/**
 * Counts successful work, so that a scenario can wait for it. Waiting for progress instead of for a
 * fixed time keeps a run from passing without having done anything, however slow the machine is.
 */
import { messageOf } from '../../../../src/base/errors.js';
import { until } from '../nodes.js';

export class Progress {
  readonly #counts = new Map<string, number>();
  readonly #timeoutMs: number | undefined;
  #sinceMs = 0;

  constructor(timeoutMs?: number) {
    this.#timeoutMs = timeoutMs;
  }

  /** Counts one success for each of `names`. `startMs` is from `performance.now()`. */
  record(startMs: number, ...names: string[]): void {
    if (startMs < this.#sinceMs) return;
    for (const name of names) this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }

  /** Waits until each of `names` has `count` successes that started after this call. */
  async waitFor(phase: string, names: readonly string[], count: number): Promise<void> {
    this.#sinceMs = performance.now();
    this.#counts.clear();
    const missing = (): string[] => names.filter((name) => (this.#counts.get(name) ?? 0) < count);
    const isDone = (): boolean => missing().length === 0;
    await until(`there is progress ${phase}`, isDone, this.#timeoutMs).catch((error) => {
      throw new Error(`${messageOf(error)}: too little for ${missing().join(', ')}`);
    });
  }
}
