import { expect, test } from 'vitest';
import { pack, unpack } from '../../../src/protocol/messagePack.js';
import { runNearStackLimit } from '../../support/interruptions.js';

const decode = (bytes: Uint8Array): unknown => unpack(bytes, 0, bytes.length);

test('a stack overflow in the first decoding of a key does not spoil later ones', () => {
  let bytes = pack({ first: 1 });
  const work = (): unknown => decode(bytes);
  work();
  for (let words = 0; words < 300; words++) {
    const value = { [`key ${words}`]: words };
    bytes = pack(value);
    runNearStackLimit(words, work);
    expect(decode(bytes)).toEqual(value);
  }
});

test('a stack overflow while the buffer grows does not spoil later encodings', () => {
  const { copy } = Buffer.prototype;
  Buffer.prototype.copy = () => {
    throw new RangeError('Maximum call stack size exceeded');
  };
  try {
    expect(() => pack(['x'.repeat(8_000_000)])).toThrow(RangeError);
  } finally {
    Buffer.prototype.copy = copy;
  }
  expect(decode(pack({ ratio: 0.1 }))).toEqual({ ratio: 0.1 });
});
