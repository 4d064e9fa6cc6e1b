import { describe, test } from 'vitest';
import { POLICIES } from '../../src/config/config.js';
import { checkFailures } from '../model/support/allocationFailures.js';
import { bySet } from '../support/sets.js';

const policies = bySet({ ci: POLICIES.slice(0, 1), nightly: [...POLICIES] });

describe('a failed allocation', () => {
  test.each(policies)('causes an eviction or a clean rejection (%s)', checkFailures);
});
