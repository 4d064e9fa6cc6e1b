import { expect, test } from 'vitest';
import { bufferAt } from '../../../src/base/byteRanges.js';

test('`bufferAt` returns a Buffer that shares the memory', () => {
  const memory = new SharedArrayBuffer(8);
  const part = bufferAt(memory, 2, 3);
  Buffer.from(memory).write('abcdefgh');
  expect(Buffer.isBuffer(part)).toBe(true);
  expect(part.toString()).toBe('cde');
});
