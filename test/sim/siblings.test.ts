/** Siblings on complete nodes in virtual time. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('under partitions, loss and wiped nodes', () => testAllSeeds('siblings'));
