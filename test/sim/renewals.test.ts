/** Renewals of large values, with restarts, compactions and failovers. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('with faults', () => testAllSeeds('renewals'));
