import { expect, test } from 'vitest';
import { IdTable } from '../../../src/base/idTable.js';
import { seededRandom } from '../../../src/base/random.js';
import { replayLine, seed } from '../../support/seed.js';

test.each([true, false])('behaves like a Map while ids wrap (skipping ids: %s)', (skips) => {
  const random = seededRandom(seed);
  const table = new IdTable<{ id: number }>();
  const ids: number[] = [];
  const hint = replayLine('test/unit/base/idTable.test.ts');
  for (let step = 0, next = 2 ** 32 - 500; step < 2_000; step++) {
    if (random.below(5) < 3) {
      const id = skips ? table.nextFreeId(next) : next;
      table.add({ id });
      ids.push(id);
      next = (id + 1) >>> 0;
    } else {
      const [id = next] = ids.splice(random.below(ids.length + 1), 1);
      const found = [table.take(id)?.id, table.take(id)];
      expect(found, hint).toEqual([id === next ? undefined : id, undefined]);
    }
  }
  expect(table.size, hint).toBe(ids.length);
  expect(new Set(table.values().map(({ id }) => id)), hint).toEqual(new Set(ids));
});
