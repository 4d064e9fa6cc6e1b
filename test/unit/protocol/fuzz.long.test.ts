import { expect, test } from 'vitest';
import { replayLine, seed } from '../../support/seed.js';
import { fuzz } from './support/fuzz.js';

/** How long each build of the core is fuzzed. */
const DURATION_MS = 30_000;

test.each(['debug', 'release'] as const)(
  'the core (%s) and the reference decoder agree on fuzzed frames',
  (build) => {
    const endMs = performance.now() + DURATION_MS;
    try {
      const frames = fuzz(seed, build, (done) => done % 256 !== 0 || performance.now() < endMs);
      expect(frames).toBeGreaterThan(20_000);
    } catch (error) {
      throw new Error(replayLine('test/unit/protocol/fuzz.long.test.ts'), { cause: error });
    }
  },
);
