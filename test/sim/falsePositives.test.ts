/** A long simulation that checks the failure detector for false positives. */

import { describe, expect, it } from 'vitest';
import { tier } from '../support/tier.js';
import { measureFalsePositives } from './membershipExperiments.js';

const HOUR_MS = 3_600_000;

describe.runIf(tier === 'nightly')('membership', () => {
  it('declares no healthy node dead in 20 hours of seven nodes at 5 % loss', () => {
    expect(measureFalsePositives(1, 7, 0.05, 20 * HOUR_MS).died).toBe(0);
  });
});
