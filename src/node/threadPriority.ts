/** Scheduling priorities of single threads. Only Linux has them, so elsewhere nothing changes. */
import { opendirSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';

/** Node starts V8's task scheduler and its four workers before any other thread. */
const V8_THREADS = 5;
/** On a busy machine the four workers together then get about as much as one normal thread. */
const V8_NICENESS = 6;
const LOWEST_PRIORITY = 19;

/** Best effort. Lower values are scheduled first, and lowering one needs CAP_SYS_NICE. */
export function trySetPriority(priority: number, threadId = 0): void {
  if (process.platform !== 'linux') return;
  try {
    setPriority(threadId, priority);
  } catch {
    // Not permitted: keep the default priority.
  }
}

/**
 * Makes the optimizing compiler give way to requests. After a start or a change of the cluster, its
 * threads would otherwise take two thirds of a small machine's CPU for about a second.
 */
export function lowerCompilerPriority(): void {
  const priority = Math.min(LOWEST_PRIORITY, getPriority() + V8_NICENESS);
  for (const id of threadIds().slice(1, 1 + V8_THREADS)) trySetPriority(priority, id);
}

/** In the order of their creation, which `readdirSync` would not keep. Empty without `/proc`. */
function threadIds(): number[] {
  try {
    const ids: number[] = [];
    const folder = opendirSync('/proc/self/task');
    for (let it = folder.readSync(); it !== null; it = folder.readSync()) ids.push(Number(it.name));
    folder.closeSync();
    return ids;
  } catch {
    return [];
  }
}
