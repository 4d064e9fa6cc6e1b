/** Random commands on bitmaps, bit fields and HyperLogLogs. */
import { randomHyperLogLog } from '../../support/hyperLogLogs.js';
import type { RespCommand } from '../../support/respClient.js';
import type { Draw, Generators, Nested } from './draw.js';

const OPERATORS = ['AND', 'or', 'XOR', 'NOT', 'ONE', 'DIFF', 'diff1', 'ANDOR', 'DIFF\x11'];
const BAD_TYPES = ['u64', 'i65', 'i0', 'I8', 'u', '', 'i08', 'u-1'];

const key = (draw: Draw): string => draw.key('string');
const bitOffset = (draw: Draw): Nested => (draw.chance(0.05) ? 2 ** 32 : draw.smallInteger(-1, 70));
const unit = (draw: Draw): Nested => draw.options(['BIT', 'byte'], 0.4);
/** No other command uses these keys: their bytes may differ, as in the stored count. */
const sketch = (draw: Draw): string => draw.keyFor('hll');
const sketches = (draw: Draw, min: number): string[] =>
  draw.some(() => (draw.chance(0.05) ? draw.key() : sketch(draw)), min, 3);

function fieldOperation(draw: Draw, writeChance: number): Nested {
  if (draw.chance(0.25)) return ['OVERFLOW', draw.pick(['WRAP', 'sat', 'SAT', 'FAIL'])];
  const isSigned = draw.chance(0.5);
  const width = draw.chance(0.2) ? 63 + Number(isSigned) : draw.between(1, draw.pick([9, 63]));
  const type = draw.chance(0.02) ? draw.pick(BAD_TYPES) : `${isSigned ? 'i' : 'u'}${width}`;
  const offset = draw.chance(0.3) ? `#${draw.smallInteger(0, 3)}` : bitOffset(draw);
  if (!draw.chance(writeChance)) return ['GET', type, offset];
  // Redis 8.8.0 saturates at the wrong end for a SET that is almost 2^63 below the field's range.
  const edge =
    (1n << BigInt(Math.min(width - draw.between(0, 1), 62))) - BigInt(draw.between(0, 1));
  const operand = draw.chance(0.5) ? `${draw.pick([edge, -edge])}` : draw.smallInteger(-300, 300);
  if (draw.chance(0.5)) return ['set', type, offset, operand];
  return ['INCRBY', type, offset, draw.chance(0.3) ? draw.integer() : operand];
}

/** Stores a value like one that was imported from Redis, or seldom one that is none. */
export function setHyperLogLog(draw: Draw): RespCommand {
  const value = randomHyperLogLog(draw.random);
  return ['set', sketch(draw), draw.chance(0.05) ? value.subarray(0, 15) : value, 'EX', 7200];
}

export const BIT_GENERATORS: Generators = {
  setbit: (draw) => [key(draw), bitOffset(draw), draw.pick([0, 1, 1, 1, 2, -1])],
  getbit: (draw) => [key(draw), bitOffset(draw)],
  bitcount: (draw) =>
    draw.chance(0.2)
      ? [key(draw)]
      : [key(draw), draw.integer(-30, 30), draw.integer(-30, 30), unit(draw)],
  bitpos: (draw) => {
    const range = [draw.integer(-30, 30), draw.integer(-30, 30), unit(draw)];
    return [key(draw), draw.pick([0, 0, 0, 1, 1, 1, 2]), range.slice(0, draw.between(0, 4))];
  },
  bitop: (draw) => [draw.pick(OPERATORS), key(draw), draw.several(() => key(draw))],
  bitfield: (draw) => [key(draw), draw.some(() => fieldOperation(draw, 0.7), 0, 5)],
  bitfield_ro: (draw) => [key(draw), draw.some(() => fieldOperation(draw, 0.03), 0, 4)],

  pfadd: (draw) => [
    sketch(draw),
    draw.several(() => (draw.chance(0.5) ? draw.element() : draw.between(0, 99_999)), 0),
  ],
  pfcount: (draw) => sketches(draw, 1),
  pfmerge: (draw) => [sketch(draw), sketches(draw, 0)],
};
