import { expect, test } from 'vitest';
import { shareRuns } from '../../../src/base/sharedRuns.js';
import { ManualTimers } from '../../support/manualTimers.js';

test('callers share the next run, which starts after their call and the interval', async () => {
  const timers = new ManualTimers();
  let runs = 0;
  const work = async (): Promise<number> => ++runs;
  const next = shareRuns({ clock: timers, timers }, work, () => 100);
  const first = [next(), next()];
  timers.tick();
  const second = [next(), next()];
  timers.runUntilIdle();
  timers.advance(99);
  expect(runs).toBe(1);
  timers.advance(1);
  expect(await Promise.all([...first, ...second])).toEqual([1, 1, 2, 2]);
});

test('a run that throws fails its callers, and not the next ones', async () => {
  const timers = new ManualTimers();
  let runs = 0;
  const next = shareRuns({ clock: timers, timers }, () => {
    if (++runs === 1) throw new Error('failed');
    return Promise.resolve(runs);
  });
  const first = next();
  timers.tick();
  const second = next();
  timers.tick();
  await expect(first).rejects.toThrow('failed');
  expect(await second).toBe(2);
});
