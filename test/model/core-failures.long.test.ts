import { describe, test } from 'vitest';
import { POLICIES } from '../../src/config/config.js';
import { byTier } from '../support/tier.js';
import { checkFailures } from './support/failures.js';

const policies = byTier({ ci: POLICIES.slice(0, 1), nightly: [...POLICIES] });

describe('an allocation that fails', () => {
  test.each(policies)('is an eviction or a clean refusal (%s)', checkFailures);
});
