import { describe, expect, test } from 'vitest';
import { InputError } from '../../../src/base/errors.js';
import { parseSize } from '../../../src/base/sizes.js';
import { Arena } from '../../../src/store/arena.js';
import { computeGeometry, LANES_MAX } from '../../../src/store/geometry.js';
import { PAGE_BYTES, PAGES_MAX } from '../../../src/store/wasm.js';

const MIB = 1024 * 1024;

/** The size after `at least` or `at most` in an error message, in bytes. */
function sizeIn(message: string): number {
  return parseSize(/at (?:least|most) ([\d.]+[a-z]+)/.exec(message)?.[1] ?? '');
}

function errorMessage(work: () => unknown): string {
  try {
    work();
  } catch (error) {
    if (error instanceof InputError) return error.message;
    throw error;
  }
  throw new Error('expected an InputError');
}

describe('arena geometry', () => {
  test('gives items the requested memory and adds lane buffers on top', () => {
    const geometry = computeGeometry({ memoryBytes: 256 * MIB, lanes: 3, feedBytes: MIB });
    expect(geometry.storeBytes).toBe(256 * MIB);
    expect(geometry.maxFrameBytes).toBe(16 * MIB + 128 * 1024);
    const noticeBytes = 128 * 1024;
    const laneBytes = geometry.inboxBytes + geometry.outboxBytes + geometry.feedBytes + noticeBytes;
    // The eviction watermarks and the digests.
    const repairBytes = 16_384 * 8 + MIB;
    // The static data, a workspace for each lane, and the large staging area.
    const engineBytes = 128 * 1024 + 3 * 8 * MIB + 64 * MIB;
    const requiredBytes = 256 * MIB + 3 * laneBytes + repairBytes + engineBytes + 3 * 65_536;
    expect(geometry.pages * PAGE_BYTES).toBeGreaterThanOrEqual(requiredBytes);
    expect(geometry.pages * PAGE_BYTES).toBeLessThan(requiredBytes + 65_536);
  });

  test('sizes buffers for a 1 MiB batch plus the largest frame or value', () => {
    for (const maxValueBytes of [1, 1000, MIB, 16 * MIB]) {
      const geometry = computeGeometry({ memoryBytes: 64 * MIB, lanes: 1, maxValueBytes });
      expect(geometry.inboxBytes).toBeGreaterThanOrEqual(MIB + geometry.maxFrameBytes + 16);
      expect(geometry.outboxBytes).toBeGreaterThanOrEqual(MIB + maxValueBytes + 128 * 1024);
      expect(geometry.maxFrameBytes).toBeGreaterThanOrEqual(MIB);
      expect(geometry.inboxBytes % 64).toBe(0);
      expect(geometry.outboxBytes % 64).toBe(0);
    }
  });

  test('accepts the maximum named in the error, but not 1 MiB more', () => {
    const options = { lanes: 4, maxValueBytes: MIB };
    const message = errorMessage(() =>
      computeGeometry({ ...options, memoryBytes: 8 * 1024 * MIB }),
    );
    const maxBytes = sizeIn(message);
    const geometry = computeGeometry({ ...options, memoryBytes: maxBytes });
    expect(geometry.pages).toBeGreaterThan(PAGES_MAX - 17);
    expect(() => computeGeometry({ ...options, memoryBytes: maxBytes + MIB })).toThrow(InputError);
  });

  test('rejects invalid options', () => {
    const good = { memoryBytes: 64 * MIB, lanes: 1 };
    for (const bad of [
      { lanes: 0 },
      { lanes: LANES_MAX + 1 },
      { lanes: 1.5 },
      { memoryBytes: 0 },
      { memoryBytes: -1 },
      { memoryBytes: Number.NaN },
      { maxValueBytes: 0 },
      { maxValueBytes: 2 ** 40 },
      { feedBytes: -64 },
      { segmentBytes: 5000 },
      { segmentBytes: 2048 },
      { segmentBytes: 2 ** 31 },
    ]) {
      expect(() => computeGeometry({ ...good, ...bad }), JSON.stringify(bad)).toThrow(InputError);
    }
    expect(() => computeGeometry({ ...good, lanes: 64, maxValueBytes: 512 * MIB })).toThrow(
      /leave no memory/,
    );
  });
});

describe('the minimum memory', () => {
  test('is named in the error and is sufficient', () => {
    for (const options of [
      { lanes: 1, maxValueBytes: MIB },
      { lanes: 8, maxValueBytes: 1000 },
      { lanes: 1, segmentBytes: 4096, maxValueBytes: 100_000 },
    ]) {
      const message = errorMessage(() => Arena.create({ ...options, memoryBytes: 65_536 }));
      const minBytes = sizeIn(message);
      expect(Arena.create({ ...options, memoryBytes: minBytes }).stats().items).toBe(0);
      const lessBytes = minBytes - 1024;
      expect(() => Arena.create({ ...options, memoryBytes: lessBytes })).toThrow(InputError);
    }
  });
});
