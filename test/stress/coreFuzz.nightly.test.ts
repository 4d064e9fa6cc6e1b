import { describe, expect, test } from 'vitest';
import { fuzz } from '../model/support/fuzz.js';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';

describe.each(['debug', 'release'] as const)('a long run of fuzzed frames (%s)', (build) => {
  test('get valid responses and do not affect other connections', () => {
    const { frames, kinds } = fuzz(build, seed, bySet({ ci: 0, nightly: 60_000 }), 1, 40_000);
    expect(frames).toBeGreaterThan(20_000);
    expect(kinds).toBeGreaterThan(500);
  });
});
