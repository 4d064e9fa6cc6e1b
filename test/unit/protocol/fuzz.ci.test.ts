import { expect, test } from 'vitest';
import { COMMANDS } from '../../../src/protocol/commands.js';
import { replayLine, seed } from '../../support/seed.js';
import { encodeFrame, FIELDS } from '../../support/wire.js';
import { checkFrame, clientRig, corpus, fuzz } from './support/fuzz.js';

test.each(['debug', 'release'] as const)(
  'the core (%s) and the reference decoder agree on fuzzed frames',
  (build) => {
    const shouldContinue = (frames: number): boolean => frames < 5000;
    try {
      expect(fuzz(seed, build, shouldContinue)).toBe(5000);
    } catch (error) {
      throw new Error(replayLine('test/unit/protocol/fuzz.ci.test.ts'), { cause: error });
    }
  },
);

// Random mutations rarely find a flag that is valid only together with others.
test.each(COMMANDS.filter(({ handler }) => handler === 'core'))(
  'they agree on every combination of the flags of $name, also with one further flag',
  (command) => {
    const rig = clientRig('debug');
    const key = command.key === 'none' ? '' : 'key';
    for (let flags = 0; flags <= 0xffff; flags++) {
      const further = flags & ~command.flags;
      if ((further & (further - 1)) !== 0) continue;
      const fields = FIELDS.filter(([flag]) => flags & flag).map(([, name]) => [name, 1n]);
      const request = { op: command.opcode, key, flags, ...Object.fromEntries(fields) };
      checkFrame(rig, encodeFrame([request]));
    }
  },
);

test('the corpus is loaded from the protocol specification', () => {
  expect(corpus().length).toBeGreaterThan(40);
});
