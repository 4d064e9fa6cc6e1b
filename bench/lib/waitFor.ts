import { setTimeout as sleep } from 'node:timers/promises';

/** Long enough for a node to load or receive millions of keys. */
export const TIMEOUT_MS = 600_000;

export async function waitFor(
  what: string,
  isDone: () => Promise<boolean>,
  intervalMs = 250,
): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  while (!(await isDone())) {
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting for ${what}`);
    await sleep(intervalMs);
  }
}
