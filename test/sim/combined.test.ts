/** All cluster modules in virtual time, under a link cut, clock skew and a kill at once. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('under combined faults', () => testAllSeeds('combined'));
