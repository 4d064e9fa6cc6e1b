import { expect, test } from 'vitest';
import { copyShared } from '../../../src/store/sharedMemoryCopy.js';
import { createMemory, PAGES_MAX } from '../../../src/store/wasm.js';

const memory = new Uint8Array(createMemory(PAGES_MAX).buffer);

test.each([0, 1, 511, 512, 70_001])('copies %i bytes and no more, also above 2 GiB', (length) => {
  const source = Uint8Array.from({ length: length + 3 }, (_, n) => n % 251).subarray(3);
  for (const at of [8, 2 ** 31 + 5, memory.length - length - 1]) {
    const around = memory.subarray(at - 1, at + length + 1).fill(255);
    copyShared(memory, at, source);
    expect(Buffer.from([255, ...source, 255]).equals(around)).toBe(true);
  }
});
