import { describe, expect, test } from 'vitest';
import { TokenBucket } from '../../../src/base/tokenBucket.js';
import { ManualTimers } from '../../support/manualTimers.js';

const UNLIMITED = Number.POSITIVE_INFINITY;

describe('TokenBucket', () => {
  test('limits the average rate and allows a one-second burst', () => {
    const clock = new ManualTimers();
    const bucket = new TokenBucket(clock, { perSecond: 1000, burstSeconds: 1 });
    let [bytes, waitedMs] = [0, 0];
    for (let page = 0; page < 50; page++) {
      const pauseMs = bucket.take(200);
      bytes += 200;
      waitedMs += pauseMs;
      clock.advance(pauseMs);
    }
    expect(waitedMs).toBe(bytes - 1000);
    clock.advance(100_000);
    expect(bucket.take(1000)).toBe(0);
    expect(bucket.take(500)).toBe(500);
    bucket.setRate(100);
    clock.advance(5_000);
    expect([bucket.perSecond, bucket.take(100)]).toEqual([100, 1_000]);
  });

  test.each([
    [0, 60_000],
    [UNLIMITED, 0],
  ])(
    'with a burst of %d s, a minute of work after an idle minute waits %d ms',
    (burstSeconds, waitMs) => {
      const clock = new ManualTimers();
      const bucket = new TokenBucket(clock, { perSecond: 1000, burstSeconds, startsEmpty: true });
      expect(bucket.take(100)).toBe(100);
      clock.advance(40);
      expect(bucket.take(0)).toBe(60);
      clock.advance(60_060);
      expect(bucket.take(60_000)).toBe(waitMs);
    },
  );

  test('never waits at an unlimited rate', () => {
    const bucket = new TokenBucket(new ManualTimers(), { perSecond: UNLIMITED, burstSeconds: 0 });
    expect([bucket.take(1e9), bucket.take(0)]).toEqual([0, 0]);
  });
});
