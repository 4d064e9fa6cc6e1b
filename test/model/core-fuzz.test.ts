import { describe, expect, test } from 'vitest';
import { seed } from '../support/seed.js';
import { fuzz } from './support/fuzz.js';

describe.each(['debug', 'release'] as const)('fuzzed frames (%s)', (build) => {
  test('get valid responses and do not affect other connections', () => {
    const { frames, kinds } = fuzz(build, seed, 3000);
    expect(frames).toBeGreaterThan(1000);
    expect(kinds).toBeGreaterThan(100);
  });

  test('get valid responses from a store with three arenas', () => {
    const { frames, kinds } = fuzz(build, seed, 3000, 3);
    expect(frames).toBeGreaterThan(1000);
    expect(kinds).toBeGreaterThan(100);
  });
});
