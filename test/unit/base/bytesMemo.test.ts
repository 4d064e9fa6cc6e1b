import { expect, it } from 'vitest';
import { BytesMemo } from '../../../src/base/bytesMemo.js';
import { viewOf } from '../../../src/protocol/bytes.js';

it.each([30, 40, 300])('tells keys of %i bytes apart that share a slot', (length) => {
  const memo = new BytesMemo<string>(length);
  const [a, b] = ['a', 'b'].map((last) => Buffer.from(`-${last.padStart(length, 'x')}-`));
  const get = (bytes = a as Buffer) => memo.get(bytes, 1, 1 + length);
  const getByView = (bytes = a as Buffer) => memo.get(bytes, 1, 1 + length, viewOf(bytes));
  memo.set(Buffer.from('a'.padStart(length, 'x')), 0, length, 'a');
  expect([get(a), get(b)]).toEqual(['a', undefined]);
  expect([getByView(a), getByView(b)]).toEqual(['a', undefined]);
});

it('keeps a copy of a key, unless that is too long', () => {
  const memo = new BytesMemo<number>(2);
  const bytes = Buffer.from('abc');
  for (const end of [2, 3]) memo.set(bytes, 0, end, end);
  bytes.fill(0);
  expect([2, 3].map((end) => memo.get(Buffer.from('abc'), 0, end))).toEqual([2, undefined]);
});
