import { vi } from 'vitest';
import { wallLimit } from './wallLimit.js';

/**
 * Retries `attempt` until it no longer throws. Unlike `expect.poll`, it also works in `beforeAll`.
 * `vi.waitFor` itself has no configurable defaults, and gives up after a second.
 */
export function waitFor<T>(attempt: () => T | Promise<T>): Promise<T> {
  return vi.waitFor(attempt, { timeout: wallLimit(90_000), interval: 100 });
}
