import { expect, it } from 'vitest';
import { copyView, LOOP_BYTES, viewOf } from '../../../src/protocol/bytes.js';

// It copies doubles, whose bits JavaScript need not keep if they are NaN.
it.each([
  ['other numbers', '0102030405060708090a0b'],
  ['a signalling NaN', '0102030405060708010000000000f07f'],
  ['a negative NaN', 'ffffffffffffffff'],
  ['a negative zero and a subnormal number', '00000000000000800100000000000000'],
])('copies exactly the bytes of %s, at any length', (_, pattern) => {
  for (let length = 0; length <= LOOP_BYTES + 9; length++) {
    const source = Buffer.alloc(3 + length + 8).fill(pattern, 3, undefined, 'hex');
    const target = Buffer.alloc(1 + length + 8, '.');
    copyView(viewOf(target), 1, viewOf(source), 3, 3 + length);
    expect(target.toString('latin1')).toBe(`.${source.toString('latin1', 3, 3 + length)}........`);
  }
});
