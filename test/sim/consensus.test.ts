/** Metadata consensus in virtual time, over the production gossip and RPC code. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('under random faults', () => testAllSeeds('consensus'));
