/** Replication in virtual time: the production modules over the release core. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('under random faults', () => testAllSeeds('replication'));
