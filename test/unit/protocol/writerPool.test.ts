import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { WriterPool } from '../../../src/protocol/writerPool.js';
import { seed } from '../../support/seed.js';

const createPool = () => new WriterPool((capacity) => new FrameWriter(capacity));

test('a writer is empty, fits its size, and has one user at a time', () => {
  const random = seededRandom(seed);
  const pool = createPool();
  const taken: FrameWriter[] = [];
  for (let n = 0; n < 300; n++) {
    const bytes = 1 + random.below(2 ** random.below(18));
    const writer = pool.take(bytes);
    const slack = writer.bytes.length / bytes;
    const facts = [writer.at, slack >= 1 && slack <= 1.25, taken.includes(writer)];
    expect(facts, `SEED=${seed}`).toEqual([0, true, false]);
    // Some writers grow.
    writer.extend(random.below(2 * bytes));
    taken.push(writer);
    for (const it of taken.splice(random.below(taken.length), random.below(3))) pool.release(it);
  }
});

test('it keeps no more than its limit, and the latest sizes', () => {
  const pool = createPool();
  pool.maxSpareBytes = 3 * 1024;
  pool.release(pool.take(3 * 1024));
  const takeFive = () => Array.from({ length: 5 }, () => pool.take(1024));
  const first = takeFive();
  for (const writer of first) pool.release(writer);
  expect(takeFive().filter((writer) => first.includes(writer))).toHaveLength(3);
});
