/** Job queues in durable databases and in the cache, with clients beside every node. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('job queues under faults', () => testAllSeeds('queue'));
describe('job queues on damaged and older data directories', () => testAllSeeds('damage'));
