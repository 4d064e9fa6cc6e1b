import { expect, it } from 'vitest';
import { sumOf } from '../../../src/base/sum.js';
import { PrefixTable, prefixOf } from '../../../src/protocol/http/prefixTable.js';

it.each([
  ['product:7', 'product:'],
  ['search:red shoes', 'search:'],
  ['shop:v2:product:1042:price', 'shop:v2:product:'],
  [':1:views.page', ':1:'],
  ['a:b:c:d:e:f', 'a:b:c:d:'],
  ['/api/users/1042/cart', '/api/users/'],
  ['sess_8f3a', 'sess_'],
  ['plain', ''],
])('the prefix of %s is "%s"', (name, prefix) => {
  expect(prefixOf(name)).toBe(prefix);
});

function tableOf(names: readonly string[]): PrefixTable {
  const table = new PrefixTable();
  for (const name of names) table.rowOf(0, prefixOf(name)).reads++;
  return table;
}

const words = Array.from({ length: 1000 }, (_, n) =>
  String(n).replace(/\d/g, (digit) => 'abcdefghij'.charAt(Number(digit))),
);

it('merges the prefixes that differ in an id', () => {
  const names = [...words.map((it) => `app:user:${it}:cart:a`), 'app:page:1'];
  expect(tableOf(names).rows()).toMatchObject([
    { prefix: 'app:user:', reads: 1000 },
    { prefix: 'app:page:', reads: 1 },
  ]);
});

it('keeps a frequent prefix among any number of rare ones, and loses no read', () => {
  const rows = tableOf(words.flatMap((it) => [`${it}:1`, 'search:1'])).rows();
  expect(rows.length).toBeLessThanOrEqual(101);
  expect(rows).toContainEqual(expect.objectContaining({ prefix: 'search:', reads: 1000 }));
  expect(sumOf(rows, ({ reads }) => reads)).toBe(2000);
});
