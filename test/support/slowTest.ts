import { test } from 'vitest';
import { tier } from './tier.js';

/**
 * A test that needs seconds of work to show anything. `npm test` skips it. `npm run test:ci` runs
 * the end-to-end tests among them, and the nightly tier runs all.
 */
export const slowTest: ReturnType<typeof test.skipIf> = test.skipIf(tier === 'quick');
