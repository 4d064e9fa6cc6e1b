/** A Redis client's writes at level `one` while masters change and replication lags. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('changes of master', () => testAllSeeds('handover'));
