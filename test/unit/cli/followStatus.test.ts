import { expect, test } from 'vitest';
import { statusAfter } from '../../../src/cli/import/follower.js';
import { LargeCopies } from '../../../src/cli/import/largeCopies.js';

test('names the slowest large key, and the stop of the writers that is enough for it', () => {
  const large = new LargeCopies();
  const copy = (key: string, length: number, startMs: number, endMs: number): void => {
    const value = new Array(length).fill(Buffer.from('a'));
    const item = { type: 'list', value, ttlMs: Infinity, hasExpiringFields: false };
    large.add(Buffer.from(key), 2, item, startMs, endMs);
  };
  copy('board', 50_000, 100, 1500);
  copy('queue', 20_000, 1000, 1600);
  copy('small', 10, 0, 1700);
  expect(large.totalMs).toBe(1500);
  const round = { keys: 3, tookMs: 1700, large };
  expect(statusAfter(round, new Map()).join(': ')).toMatch(
    /^safe with a short stop: .* board in database 2 is large.* about 4 s$/,
  );
  expect(statusAfter(round, new Map([['too large', 1]]))[0]).toBe('caught up');
});
