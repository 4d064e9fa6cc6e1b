import { describe, expect, test } from 'vitest';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { fuzz } from './support/fuzz.js';

const SPAN_MS = bySet({ quick: 0, nightly: 3000 });
const FRAMES_MIN = 3000;

describe.each(['debug', 'release'] as const)('fuzzed frames (%s)', (build) => {
  test('get valid responses and do not affect other connections', () => {
    const { frames, kinds } = fuzz(build, seed, SPAN_MS, 1, FRAMES_MIN);
    expect(frames).toBeGreaterThan(1000);
    expect(kinds).toBeGreaterThan(100);
  });

  test('get valid responses from a store with three arenas', () => {
    const { frames, kinds } = fuzz(build, seed, SPAN_MS, 3, FRAMES_MIN);
    expect(frames).toBeGreaterThan(1000);
    expect(kinds).toBeGreaterThan(100);
  });
});
