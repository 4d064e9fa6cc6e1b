/** Planted bugs patch compiled files by text. This test fails early when that text changes. */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { PLANTED } from '../sim/planted.js';

describe('a planted bug', () => {
  it.each(Object.entries(PLANTED))('%s matches exactly once', (_name, bug) => {
    for (const { file, find } of bug.also ? [bug, bug.also] : [bug])
      expect(readFileSync(packageFile('dist', file), 'utf8').split(find)).toHaveLength(2);
  });
});
