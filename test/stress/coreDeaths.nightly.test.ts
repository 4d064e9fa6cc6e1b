import { describe, expect, test } from 'vitest';
import { runDeaths } from '../model/support/deaths.js';
import { effort, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';

/** Kills per round; 200 in total in the nightly set. */
const KILLS = Math.ceil(bySet({ ci: 3, nightly: 25 }) * effort);

describe.each([
  { build: 'debug', publish: false },
  { build: 'debug', publish: true },
  { build: 'release', publish: false },
  { build: 'release', publish: true },
] as const)('many threads that die ($build, feed: $publish)', ({ build, publish }) => {
  test('leave nothing locked, and their memory is reclaimed', async () => {
    for (let round = 0; round < bySet({ ci: 1, nightly: 2 }); round++) {
      const reports = await runDeaths({ build, kills: KILLS, seed: seed + round, publish });
      expect(reports).toHaveLength(3);
    }
  });
});
