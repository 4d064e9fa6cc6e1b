import { describe, test } from 'vitest';
import { POLICIES } from '../../src/config/config.js';
import { checkFailures } from './support/allocationFailures.js';

describe('a failed allocation', () => {
  test.each(POLICIES)('causes an eviction or a clean rejection (%s)', checkFailures);
});
