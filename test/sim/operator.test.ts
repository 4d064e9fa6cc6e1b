/** An operator at work in virtual time, over the production topology layer and strong keyspace. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('in any order of starts, stops and lost disks', () => testAllSeeds('operator'));
