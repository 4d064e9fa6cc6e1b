import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('a master whose sockets take only a part of a write', () => testAllSeeds('sending'));
