/** HyperLogLog values as Redis stores them, with an outdated count. */
import type { Random } from '../../src/base/random.js';

const REGISTERS = 16_384;
const header = (encoding: number): Buffer =>
  Buffer.from([...Buffer.from('HYLL'), encoding, ...new Array(10).fill(0), 0x80]);

export function denseValue(registers: Uint8Array): Buffer {
  const bytes = Buffer.alloc((REGISTERS * 6) / 8);
  for (let n = 0; n < REGISTERS; n += 4) {
    const four = registers.subarray(n, n + 4).reduceRight((bits, rank) => (bits << 6) | rank, 0);
    bytes.writeUIntLE(four, (n * 6) / 8, 3);
  }
  return Buffer.concat([header(0), bytes]);
}

/** The ranks must be at most 32. */
export function sparseValue(registers: Uint8Array): Buffer {
  const codes: number[] = [];
  for (let from = 0, end = 0; from < REGISTERS; from = end) {
    const rank = registers[from] as number;
    while (registers[end] === rank && (rank === 0 || end - from < 4)) end++;
    const length = end - from - 1;
    if (rank > 0) codes.push(0x80 | ((rank - 1) << 2) | length);
    else codes.push(...(length < 64 ? [length] : [0x40 | (length >> 8), length & 0xff]));
  }
  return Buffer.concat([header(1), Buffer.from(codes)]);
}

/** Also with runs and ranks that real elements would hardly ever cause. */
export function randomHyperLogLog(random: Random): Buffer {
  const pick = (...choices: number[]): number => choices[random.below(choices.length)] as number;
  const isDense = random.below(3) === 0;
  const highest = isDense ? 51 : 32;
  const registers = new Uint8Array(REGISTERS).fill(isDense ? pick(0, 0, 1, 9, 30, 45) : 0);
  const spread = pick(2, 6, highest);
  for (let runs = pick(0, 5, 200, 1000, 3000); runs > 0; runs--) {
    const at = random.below(REGISTERS);
    const rank = Math.min(highest, (registers[at] as number) + 1 + random.below(spread));
    registers.fill(rank, at, at + pick(1, 1, 1, 6));
  }
  return isDense ? denseValue(registers) : sparseValue(registers);
}
