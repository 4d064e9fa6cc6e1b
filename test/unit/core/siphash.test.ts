import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { instantiateCore } from '../../../src/store/core.js';
import { createMemory, loadCore } from '../../../src/store/wasm.js';
import { sipHash } from '../../support/sipHash.js';

const counting = (length: number) => Uint8Array.from({ length }, (_, index) => index & 0xff);
const K0 = 0x0706050403020100n;
const K1 = 0x0f0e0d0c0b0a0908n;

/** The core's hash function, applied to input at an unaligned address. */
function coreHash(build: 'debug' | 'release') {
  const memory = createMemory(2);
  type Hash = (at: number, length: number, k0: bigint, k1: bigint) => bigint;
  const { functions } = instantiateCore(loadCore(build), memory);
  const hash = (functions as unknown as { sipHash13: Hash }).sipHash13;
  return (data: Uint8Array, k0: bigint, k1: bigint): bigint => {
    new Uint8Array(memory.buffer).fill(0xee).set(data, 4097);
    return BigInt.asUintN(64, hash(4097, data.length, k0, k1));
  };
}

test('the reference implementation matches the published test vectors', () => {
  expect(sipHash(counting(15), K0, K1, 2, 4)).toBe(0xa129ca6149be45e5n);
  expect(sipHash(counting(0), K0, K1, 2, 4)).toBe(0x726fdb47dd0e0e31n);
  expect(sipHash(counting(8), K0, K1, 2, 4)).toBe(0x93f5f5799a932462n);
});

describe.each(['debug', 'release'] as const)('SipHash-1-3 (%s)', (build) => {
  const hash = coreHash(build);

  test('agrees with the reference on every length up to 300', () => {
    for (let length = 0; length <= 300; length++) {
      const data = counting(length);
      expect(hash(data, K0, K1), `of ${length} bytes`).toBe(sipHash(data, K0, K1, 1, 3));
    }
  });

  test('agrees with the reference on random keys and data', () => {
    const random = seededRandom(3);
    const word = () => new DataView(random.bytes(8).buffer).getBigUint64(0);
    for (let round = 0; round < 200; round++) {
      const data = random.bytes(random.below(100));
      const [k0, k1] = [word(), word()];
      expect(hash(data, k0, k1)).toBe(sipHash(data, k0, k1, 1, 3));
    }
  });

  test('agrees with the reference on the longest key', () => {
    const data = counting(65_535);
    expect(hash(data, K0, K1)).toBe(sipHash(data, K0, K1, 1, 3));
  });
});
