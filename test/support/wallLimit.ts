import { getPriority } from 'node:os';

/** Each step of niceness gives a process about this many times less of a busy CPU. */
const SLOWDOWN_PER_STEP = 1.25;

/**
 * Scales a limit of wall time by the priority of this process. CI runs the steps that only compute
 * at a low priority, where any limit that suits a developer's machine would fail a correct test.
 */
export function wallLimit(limitMs: number): number {
  return Math.round(limitMs * SLOWDOWN_PER_STEP ** Math.max(0, getPriority()));
}
