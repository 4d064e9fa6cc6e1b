/** No read returns a replaced value, although full caches evict the writes that a node missed. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('with faults', () => testAllSeeds('replaced'));
