/** A master with a data log is killed just as it answers. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('a killed process loses no acknowledged write', () => testAllSeeds('kills'));
