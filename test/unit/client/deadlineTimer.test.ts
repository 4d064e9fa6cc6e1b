/** The cost of deadline sweeps when very many calls are pending. */
import { expect, test } from 'vitest';
import { DeadlineTimer } from '../../../src/client/calls/deadlineTimer.js';
import { FakeEnvironment } from './support/fakeEnvironment.js';

/** Counts the sweeps in one second during which a deadline passes every millisecond. */
async function sweepsPerSecond(sweepMs: number): Promise<number> {
  const env = new FakeEnvironment();
  let sweeps = 0;
  const timer = new DeadlineTimer(env.clock, env.timers, () => {
    sweeps++;
    env.nowMs += sweepMs;
    return env.nowMs + 1;
  });
  timer.schedule(env.nowMs + 1, env.nowMs);
  await env.advance(1000);
  return sweeps;
}

test('slow sweeps run less often, with a bounded pause', async () => {
  expect(await sweepsPerSecond(0)).toBe(500);
  expect(await sweepsPerSecond(2)).toBe(50);
  expect(await sweepsPerSecond(50)).toBe(10);
});
