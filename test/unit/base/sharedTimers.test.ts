import { expect, test, vi } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { SharedTimers } from '../../../src/base/sharedTimers.js';
import type { Timer, Timers } from '../../../src/base/timers.js';
import { seed } from '../../support/seed.js';
import { FakeEnvironment } from '../client/support/fakeEnvironment.js';

/** Starts and cancels random timers, and returns when each has fired. */
async function firings(timersOf: (env: FakeEnvironment) => Timers): Promise<string[]> {
  const env = new FakeEnvironment();
  const [timers, random] = [timersOf(env), seededRandom(seed)];
  const started: Timer[] = [];
  const fired: string[] = [];
  for (let step = 0; step < 200; step++) {
    const task = (): void => void fired.push(`${step} at ${env.nowMs}`);
    started.push(timers[random.below(4) === 0 ? 'every' : 'after'](1 + random.below(9), task));
    if (random.below(2) === 0) started.splice(random.below(started.length), 1)[0]?.cancel();
    await env.advance(1);
  }
  return fired.sort();
}

test('shared timers fire when separate ones do', async () => {
  const shared = await firings(({ runtime }) => new SharedTimers(runtime.clock, runtime.timers));
  expect(shared).toEqual(await firings(({ runtime }) => runtime.timers));
  expect(shared.length).toBeGreaterThan(100);
});

test('timers that are cancelled in time share one real timer', () => {
  const { runtime } = new FakeEnvironment();
  const after = vi.spyOn(runtime.timers, 'after');
  const timers = new SharedTimers(runtime.clock, runtime.timers);
  for (let n = 0; n < 100; n++) timers.after(250, () => {}).cancel();
  expect(after).toHaveBeenCalledOnce();
});
