import { describe, expect, test } from 'vitest';
import { backoffMs, fullJitterMs } from '../../../src/base/backoff.js';
import { seededRandom } from '../../../src/base/random.js';

describe('backoff', () => {
  test('doubles up to the maximum, however many attempts fail', () => {
    const delays = [0, 1, 2, 3, 4, 5000].map((attempt) => backoffMs(attempt, 50, 500));
    expect(delays).toEqual([50, 100, 200, 400, 500, 500]);
    expect(backoffMs(5000, 0, 500)).toBe(0);
  });

  test('with full jitter is spread between zero and a doubling ceiling', () => {
    const random = seededRandom(7);
    for (let attempt = 0; attempt < 100; attempt++) {
      const ceilingMs = Math.min(5000, 50 * 2 ** attempt);
      const delays = Array.from({ length: 200 }, () => fullJitterMs(attempt, 50, 5000, random));
      expect(Math.max(...delays)).toBeLessThanOrEqual(ceilingMs);
      expect(Math.max(...delays)).toBeGreaterThan(ceilingMs * 0.9);
      expect(Math.min(...delays)).toBeLessThan(ceilingMs * 0.1);
    }
  });
});
