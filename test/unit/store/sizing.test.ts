import { describe, expect, test } from 'vitest';
import { InputError } from '../../../src/base/errors.js';
import { sizeArenas } from '../../../src/store/sizing.js';
import { Store } from '../../../src/store/store.js';
import { MIB } from '../../support/rig.js';
import { upTo } from '../../support/stores.js';

const GIB = 1024 * MIB;

describe('sizeArenas', () => {
  const options = { memoryBytes: GIB, lanes: 2 };
  const sharesOf = (memoryBytes: number, more = {}): number[] =>
    sizeArenas({ ...options, memoryBytes, ...more }).map((share) => share.memoryBytes);

  test.each([
    [64 * MIB, 1],
    [3900 * MIB, 1],
    [4 * GIB, 2],
    [7 * GIB, 2],
    [9 * GIB, 3],
    [12 * GIB, 4],
    [64 * GIB, 17],
  ])('divides %i bytes into the fewest arenas: %i', (memoryBytes, arenas) => {
    const each = Math.floor(memoryBytes / arenas);
    expect(sharesOf(memoryBytes)).toEqual(upTo(arenas).map(() => each));
    expect(each).toBeLessThan(4 * GIB);
  });

  test('adds arenas when lane buffers reduce their capacity', () => {
    expect(sharesOf(3 * GIB, { lanes: 32 }).length).toBe(2);
    expect(sharesOf(GIB, { maxValueBytes: 800 * MIB }).length).toBe(2);
  });

  test('uses the requested number of arenas if it is sufficient', () => {
    expect(sharesOf(9 * MIB, { arenas: 3 })).toEqual([3 * MIB, 3 * MIB, 3 * MIB]);
    expect(sharesOf(9 * MIB, { arenas: 0 })).toEqual([9 * MIB]);
    expect(() => sharesOf(9 * GIB, { arenas: 2 })).toThrow(/needs at least 3 arenas, got 2/);
    for (const arenas of [-1, 1.5, 257, Number.NaN]) {
      expect(() => sharesOf(9 * MIB, { arenas })).toThrow(InputError);
    }
  });

  test('names the maximum when the memory is too large', () => {
    const message = /does not fit in 256 arenas: at most \d+mb is available with 2 lanes/;
    expect(() => sharesOf(2 ** 41)).toThrow(message);
    expect(() => sharesOf(GIB, { lanes: 64, maxValueBytes: 100 * MIB })).toThrow(/leave no memory/);
  });

  test('distributes maxItems over the arenas exactly', () => {
    const items = (maxItems: number) =>
      sizeArenas({ ...options, arenas: 3, maxItems }).map((share) => share.maxItems);
    expect(items(11)).toEqual([4, 4, 3]);
    expect(items(3)).toEqual([1, 1, 1]);
    expect(() => items(2)).toThrow(/at least the number of arenas/);
  });

  test('reports the per-arena size when arenas are too small', () => {
    const create = () => Store.create({ memoryBytes: 3 * MIB, lanes: 8, arenas: 3 });
    expect(create).toThrow(
      /^each of 3 arenas has 1mb: .* too small for 8 threads .*at least \d+kb$/,
    );
  });
});
