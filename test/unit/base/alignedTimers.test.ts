import { expect, test } from 'vitest';
import { alignedTimers } from '../../../src/base/alignedTimers.js';
import { ManualTimers } from '../../support/manualTimers.js';

test('periodic tasks run together whenever they began, and none runs less often', () => {
  const manual = new ManualTimers();
  const timers = alignedTimers(manual, manual);
  const runs = [500, 1000, 2000].map((periodMs) => {
    manual.advance(137);
    const timesMs = [manual.monotonicMs()];
    timers.every(periodMs, () => timesMs.push(manual.monotonicMs()));
    return { periodMs, timesMs };
  });
  manual.advance(10_000);
  for (const { periodMs, timesMs } of runs) {
    const gapsMs = timesMs.slice(1).map((ms, n) => ms - (timesMs[n] as number));
    expect(gapsMs[0]).toBeLessThanOrEqual(periodMs);
    expect(new Set(gapsMs.slice(1))).toEqual(new Set([periodMs]));
    expect(timesMs.slice(1).filter((ms) => ms % 500 !== 0)).toEqual([]);
  }
});

test('a task can cancel itself', () => {
  const manual = new ManualTimers();
  const timer = alignedTimers(manual, manual).every(500, () => timer.cancel());
  manual.advance(5_000);
  expect(manual.fired).toBe(1);
});
