import { describe, expect, it } from 'vitest';
import { seededRandom, systemRandom } from '../../../src/base/random.js';

describe('systemRandom', () => {
  it('fills buffers larger than the getRandomValues quota', () => {
    const bytes = systemRandom.bytes(200_000);
    expect(bytes.length).toBe(200_000);
    // Each byte value occurs about 781 times; an unfilled part would add many zeros.
    const zeros = bytes.reduce((count, byte) => count + (byte === 0 ? 1 : 0), 0);
    expect(zeros).toBeGreaterThan(500);
    expect(zeros).toBeLessThan(1_100);
  });

  it('returns every integer below the limit and no others', () => {
    const seen = new Set(Array.from({ length: 1_000 }, () => systemRandom.below(6)));
    expect([...seen].sort()).toEqual([0, 1, 2, 3, 4, 5]);
  });
});

describe('seededRandom', () => {
  const draw = (seed: number): number[] => {
    const random = seededRandom(seed);
    return Array.from({ length: 100 }, () => random.below(1_000_000));
  };

  it('is deterministic per seed', () => {
    expect(draw(7)).toEqual(draw(7));
    expect(draw(7)).not.toEqual(draw(8));
  });

  it('is uniformly distributed', () => {
    const random = seededRandom(1);
    const counts = new Array<number>(10).fill(0);
    for (let i = 0; i < 100_000; i++) {
      const slot = Math.floor(random.fraction() * 10);
      counts[slot] = (counts[slot] ?? 0) + 1;
    }
    expect(Math.min(...counts)).toBeGreaterThan(9_600);
    expect(Math.max(...counts)).toBeLessThan(10_400);
  });
});

it('systemRandom draws fresh words across many refills of its pool', () => {
  const words = new Set(Array.from({ length: 2000 }, () => systemRandom.below(2 ** 32)));
  // Even one repeat among 2000 words has a probability of only 1 in 2000.
  expect(words.size).toBeGreaterThan(1990);
});
