const MASK = 2n ** 64n - 1n;
const rotate = (word: bigint, by: bigint): bigint => ((word << by) | (word >> (64n - by))) & MASK;

/** Reference SipHash-c-d (Aumasson and Bernstein, 2012) on little-endian 64-bit words. */
export function sipHash(data: Uint8Array, k0: bigint, k1: bigint, c: number, d: number): bigint {
  let [v0, v1] = [k0 ^ 0x736f6d6570736575n, k1 ^ 0x646f72616e646f6dn];
  let [v2, v3] = [k0 ^ 0x6c7967656e657261n, k1 ^ 0x7465646279746573n];
  const round = (): void => {
    v0 = (v0 + v1) & MASK;
    v1 = rotate(v1, 13n) ^ v0;
    v0 = rotate(v0, 32n);
    v2 = (v2 + v3) & MASK;
    v3 = rotate(v3, 16n) ^ v2;
    v0 = (v0 + v3) & MASK;
    v3 = rotate(v3, 21n) ^ v0;
    v2 = (v2 + v1) & MASK;
    v1 = rotate(v1, 17n) ^ v2;
    v2 = rotate(v2, 32n);
  };
  const words = Math.floor(data.length / 8);
  for (let index = 0; index <= words; index++) {
    let word = index === words ? BigInt(data.length & 0xff) << 56n : 0n;
    data.subarray(index * 8, index * 8 + 8).forEach((byte, offset) => {
      word |= BigInt(byte) << BigInt(offset * 8);
    });
    v3 ^= word;
    for (let n = 0; n < c; n++) round();
    v0 ^= word;
  }
  v2 ^= 0xffn;
  for (let n = 0; n < d; n++) round();
  return v0 ^ v1 ^ v2 ^ v3;
}
