/** Complete nodes with too little memory, through failures and changes of membership. */
import { describe } from 'vitest';
import { testAllSeeds } from './seeds.js';

describe('the hit ratio of full nodes', () => testAllSeeds('full'));
