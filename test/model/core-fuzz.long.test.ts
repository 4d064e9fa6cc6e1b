import { describe, expect, test } from 'vitest';
import { seed } from '../support/seed.js';
import { fuzz } from './support/fuzz.js';

describe.each(['debug', 'release'] as const)('a minute of fuzzed frames (%s)', (build) => {
  test('get valid responses and do not affect other connections', () => {
    const { frames, kinds } = fuzz(build, seed, 60_000);
    expect(frames).toBeGreaterThan(20_000);
    expect(kinds).toBeGreaterThan(500);
  });
});
