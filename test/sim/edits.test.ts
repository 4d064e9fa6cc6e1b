/** The replication of edits, under each strategy. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('without faults', () => testAllSeeds('edits'));
