import { expect, test } from 'vitest';
import { replayLine, seed } from '../../support/seed.js';
import { corpus, fuzz } from './support/fuzz.js';

test.each(['debug', 'release'] as const)(
  'the core (%s) and the reference decoder agree on fuzzed frames',
  (build) => {
    const shouldContinue = (frames: number): boolean => frames < 5000;
    try {
      expect(fuzz(seed, build, shouldContinue)).toBe(5000);
    } catch (error) {
      throw new Error(replayLine('test/unit/protocol/fuzz.test.ts'), { cause: error });
    }
  },
);

test('the corpus is loaded from the protocol specification', () => {
  expect(corpus().length).toBeGreaterThan(40);
});
