import { expect, test } from 'vitest';
import { replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { fuzz } from '../unit/protocol/support/fuzz.js';

/** How long each build of the core is fuzzed. */
const DURATION_MS = bySet({ ci: 0, nightly: 30_000 });
/** However short the duration, more frames than this are tried. */
const FRAMES_MIN = 20_000;

test.each(['debug', 'release'] as const)(
  'the core (%s) and the reference decoder agree on fuzzed frames',
  (build) => {
    const endMs = performance.now() + DURATION_MS;
    try {
      const frames = fuzz(
        seed,
        build,
        (done) => done <= FRAMES_MIN || done % 256 !== 0 || performance.now() < endMs,
      );
      expect(frames).toBeGreaterThan(20_000);
    } catch (error) {
      throw new Error(replayLine('test/stress/protocolFuzz.test.ts'), { cause: error });
    }
  },
);
