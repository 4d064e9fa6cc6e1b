import type { Clock } from './clock.js';
import { rejectOnThrow } from './promises.js';
import type { Timers } from './timers.js';

/**
 * Returns a function that gives the result of the next run of `work`. That run starts after the
 * call, so no result is outdated, and all callers until then share it. Runs may overlap, but start
 * at least `intervalMs` apart, however many callers there are.
 */
export function shareRuns<Result>(
  { clock, timers }: { readonly clock: Clock; readonly timers: Timers },
  work: () => Promise<Result>,
  intervalMs: () => number = () => 0,
): () => Promise<Result> {
  let next: Promise<Result> | undefined;
  let earliestMs = Number.NEGATIVE_INFINITY;
  return () => {
    next ??= new Promise((resolve) => {
      const start = (): void => {
        next = undefined;
        earliestMs = clock.monotonicMs() + intervalMs();
        resolve(rejectOnThrow(work));
      };
      const delayMs = earliestMs - clock.monotonicMs();
      if (delayMs > 0) timers.after(Math.ceil(delayMs), start);
      else timers.soon(start);
    });
    return next;
  };
}
