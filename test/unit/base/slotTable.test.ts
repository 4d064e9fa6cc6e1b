import { expect, test } from 'vitest';
import { SlotTable } from '../../../src/base/slotTable.js';

test('a slot table lists the items that are left, and reuses the slots of the others', () => {
  const table = new SlotTable<{ name: string }>();
  const [a, b, c] = [{ name: 'a' }, { name: 'b' }, { name: 'c' }];
  const slot = table.add(a);
  table.add(b);
  table.delete(slot);
  expect([table.size, table.get(slot), [...table]]).toEqual([1, undefined, [b]]);
  expect([table.add(c), table.size, [...table]]).toEqual([slot, 2, [c, b]]);
});
