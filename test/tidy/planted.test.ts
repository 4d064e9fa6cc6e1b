/** Planted bugs patch files by text. This test fails early when that text changes. */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { PLANTED, patchesOf, pathOf } from '../sim/planted.js';

describe('a planted bug', () => {
  it.each(Object.entries(PLANTED))('%s matches exactly once', (_name, bug) => {
    for (const patch of patchesOf(bug))
      expect(readFileSync(pathOf(patch), 'utf8').split(patch.find)).toHaveLength(2);
  });
});
