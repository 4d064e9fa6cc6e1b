import { describe, test } from 'vitest';
import { POLICIES } from '../../src/config/config.js';
import { byTier } from '../support/tier.js';
import { checkFailures } from './support/allocationFailures.js';

const policies = byTier({ ci: POLICIES.slice(0, 1), nightly: [...POLICIES] });

describe('a failed allocation', () => {
  test.each(policies)('causes an eviction or a clean rejection (%s)', checkFailures);
});
