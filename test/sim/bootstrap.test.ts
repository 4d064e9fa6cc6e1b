/** `--bootstrap-expect` in virtual time, over the production gossip and consensus code. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('under random faults', () => testAllSeeds('bootstrap'));
