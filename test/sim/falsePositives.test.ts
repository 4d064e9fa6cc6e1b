/** A long simulation that checks the failure detector for false positives. */

import { describe, expect, it } from 'vitest';
import { byTier } from '../support/tier.js';
import { measureFalsePositives } from './membershipExperiments.js';

const HOUR_MS = 3_600_000;
const HOURS = byTier({ ci: 1, nightly: 20 });

describe('membership', () => {
  it(`declares no healthy node dead in ${HOURS} h of seven nodes at 5 % loss`, () => {
    expect(measureFalsePositives(1, 7, 0.05, HOURS * HOUR_MS).died).toBe(0);
  });
});
