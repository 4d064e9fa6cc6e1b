import { expect, test } from 'vitest';
import { publishEventLoopDelay } from '../../../src/node/eventLoopDelay.js';
import { COUNTER, increment, SharedState } from '../../../src/pipeline/sharedState.js';
import { ManualTimers } from '../../support/manualTimers.js';

const PERIOD_MS = 2000;
/** A sample 3 ms later than the resolution of 20 ms. */
const SAMPLE_NS = 23e6;

function start() {
  const timers = new ManualTimers();
  const counters = SharedState.create(1).counters(0);
  const thread = { isSampling: false, activeMs: 0, lateMs: 0 };
  const setSampling = (on: boolean) => (): boolean => {
    thread.isSampling = on;
    return true;
  };
  const delays = {
    enable: setSampling(true),
    disable: setSampling(false),
    reset: () => {},
    percentile: () => SAMPLE_NS,
    max: SAMPLE_NS,
    get count() {
      return thread.isSampling ? 100 : 0;
    },
  };
  const clock = { nowMs: () => 0, monotonicMs: () => timers.monotonicMs() + thread.lateMs };
  publishEventLoopDelay({ counters, clock, timers }, { delays, activeMs: () => thread.activeMs });
  timers.advance(PERIOD_MS);
  return { timers, counters, thread };
}

test('samples only after a period with requests or other work', () => {
  const { timers, counters, thread } = start();
  const isSamplingNext = (): boolean => {
    timers.advance(PERIOD_MS);
    return thread.isSampling;
  };
  expect(isSamplingNext()).toBe(false);
  increment(counters, COUNTER.batches);
  expect([isSamplingNext(), isSamplingNext()]).toEqual([true, false]);
  thread.activeMs += 500;
  expect([isSamplingNext(), isSamplingNext()]).toEqual([true, false]);
});

test('reports the lateness of its own timer instead of old samples while idle', () => {
  const { timers, counters, thread } = start();
  expect(counters[COUNTER.loopDelayMaxUs]).toBe(3000);
  thread.lateMs = 7;
  timers.advance(PERIOD_MS);
  expect(counters[COUNTER.loopDelayMaxUs]).toBe(7000);
  timers.advance(PERIOD_MS);
  expect(counters[COUNTER.loopDelayMaxUs]).toBe(0);
});
