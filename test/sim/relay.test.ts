/** Pipelined requests through nodes that relay them, while their owners fail. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('relayed requests under failovers', () => testAllSeeds('relay'));
