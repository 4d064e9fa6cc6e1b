import { expect, it } from 'vitest';
import { Heartbeats } from '../../../src/node/heartbeats.js';
import { ManualTimers } from '../../support/manualTimers.js';

const TIMEOUT_MS = 10_000;

/** Lane 1 answers at once, and lane 2 never. */
function setUp(timers = new ManualTimers()) {
  const timeouts: number[] = [];
  const heartbeats: Heartbeats = new Heartbeats({
    count: 2,
    timeoutMs: TIMEOUT_MS,
    timers,
    ping: (lane) => lane === 1 && heartbeats.reset(lane),
    onTimeout: (lane) => timeouts.push(lane),
  });
  return { timers, timeouts, heartbeats };
}

it('reports a lane for each timeout that passes after its first unanswered ping', () => {
  const { timers, timeouts } = setUp();
  timers.advance(1_000 + TIMEOUT_MS - 1);
  expect(timeouts).toEqual([]);
  timers.advance(1);
  expect(timeouts).toEqual([2]);
  timers.advance(TIMEOUT_MS);
  expect(timeouts).toEqual([2, 2]);
});

it('tolerates a thread that is busy again and again for less than the timeout', () => {
  const { timers, timeouts, heartbeats } = setUp();
  for (let round = 0; round < 5; round++) {
    timers.advance(TIMEOUT_MS - 1);
    heartbeats.reset(2);
  }
  expect(timeouts).toEqual([]);
});

it('does not take a pause of the whole process for a stuck thread', () => {
  // After a pause the clock has moved on, and an interval fires only once.
  let tick = (): void => {};
  const timers = new ManualTimers();
  timers.every = (periodMs, task) => {
    tick = task;
    return timers.after(periodMs, task);
  };
  const { timeouts } = setUp(timers);
  timers.advance(100 * TIMEOUT_MS);
  tick();
  expect(timeouts).toEqual([]);
});
