import { expect, it, vi } from 'vitest';
import { memoize } from '../../../src/base/memoize.js';

it('computes the result of a recurring text once, even if it is false', () => {
  const compute = vi.fn((text: string) => text === 'a');
  expect(['a', 'b', 'a', 'b'].map(memoize(compute))).toEqual([true, false, true, false]);
  expect(compute).toHaveBeenCalledTimes(2);
});

it.each([
  ['a long text', ['x'.repeat(1000)]],
  ['any number of texts', Array.from({ length: 2000 }, (_, n) => `${n}`)],
])('does not keep %s', (_, texts) => {
  const compute = vi.fn(() => true);
  [...texts, ...texts.slice(0, 1)].map(memoize(compute));
  expect(compute).toHaveBeenCalledTimes(texts.length + 1);
});
