/** Raft and the strong keyspace in virtual time. */
import { describe, it } from 'vitest';
import { bySet } from '../support/sets.js';
import { testAllSeeds } from './seeds.js';
import { STRONG_CASES } from './strongCases.js';

const SEEDS = Array.from({ length: bySet({ ci: 1, nightly: 20 }) }, (_, n) => n + 1);

describe('Raft under a random schedule', () => testAllSeeds('raft'));

describe('the strong keyspace under faults', () => testAllSeeds('strong'));

/** With this seed, the first election after a crash has a split vote. */
const SPLIT_VOTE = 4;

describe.each([...new Set([...SEEDS, SPLIT_VOTE])])('with seed %i', (seed) => {
  it.each(Object.entries(STRONG_CASES))('%s', (_, run) => run(seed));
});
