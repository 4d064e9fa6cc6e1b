import { describe, expect, test } from 'vitest';
import { coalesce, coalesceBurst, microtasks } from '../../../src/base/coalesce.js';
import { ManualTimers } from '../../support/manualTimers.js';

describe('coalesce', () => {
  test('runs the task once for all calls of a tick', () => {
    const timers = new ManualTimers();
    let runs = 0;
    const runSoon = coalesce(timers, () => runs++);
    for (const expected of [1, 2]) {
      runSoon();
      runSoon();
      expect(runs).toBe(expected - 1);
      timers.runUntilIdle();
      expect(runs).toBe(expected);
    }
  });

  test('a call from within the task schedules it for the next tick', () => {
    const timers = new ManualTimers();
    let runs = 0;
    const runSoon = coalesce(timers, () => {
      if (++runs === 1) runSoon();
    });
    runSoon();
    expect([timers.tick(), timers.tick(), timers.tick()]).toEqual([1, 1, 0]);
  });

  test('can run the task as a microtask', async () => {
    let runs = 0;
    const runSoon = coalesce(microtasks, () => runs++);
    runSoon();
    runSoon();
    expect(runs).toBe(0);
    await Promise.resolve();
    expect(runs).toBe(1);
  });
});

test.each([
  ['waits for a tick without a call', 0, 0],
  ['does not wait without end', 1, 5],
])('coalesceBurst %s', (_, tickMs, runsInBurst) => {
  const timers = new ManualTimers();
  let [runs, nowMs] = [0, 0];
  const clock = { nowMs: () => nowMs, monotonicMs: () => nowMs };
  const runSoon = coalesceBurst({ clock, timers }, () => runs++);
  for (let n = 0; n < 11; n++) {
    runSoon();
    nowMs += tickMs;
    timers.tick();
  }
  expect(runs).toBe(runsInBurst);
  timers.tick();
  expect(runs).toBe(runsInBurst + 1);
});
