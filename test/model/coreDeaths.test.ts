import { describe, expect, test } from 'vitest';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { runDeaths } from './support/deaths.js';

const CASES = [
  { build: 'debug', publish: true },
  { build: 'release', publish: true, arenas: 3 },
  { build: 'release', publish: false },
] as const;

describe.each(CASES.slice(0, bySet({ quick: 1, nightly: 3 })))(
  'threads that die ($build, feed: $publish, arenas: $arenas)',
  (options) => {
    test('leave nothing locked, and their memory is reclaimed', async () => {
      const kills = bySet({ quick: 2, nightly: options.publish ? 4 : 8 });
      const reports = await runDeaths({ ...options, kills, seed });
      expect(reports).toHaveLength(3);
    });
  },
);
