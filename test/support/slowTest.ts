import { test } from 'vitest';
import { tier } from './tier.js';

/** A test that needs seconds of work to show anything. `npm test` skips it; the nightly runs it. */
export const slowTest: ReturnType<typeof test.skipIf> = test.skipIf(tier === 'quick');
