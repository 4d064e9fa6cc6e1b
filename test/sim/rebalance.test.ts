/** Rebalancing in virtual time, over the production consensus, gossip and RPC code. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('under random faults @nightly', () => testAllSeeds('rebalance'));
