import { expect, it } from 'vitest';
import { DatabaseMap } from '../../../src/cli/import/databaseMap.js';

const mapOf = (path: string, ...entries: string[]) =>
  new DatabaseMap(new URL(`redis://host${path}`), entries);

it('keeps the numbers that are free, and gives no place to the others', () => {
  const map = mapOf('', '20:3', '21:none', '22:none', '0:1', '1:0');
  const targets = [0, 1, 2, 3, 15, 16, 20, 21].map((database) => map.targetOf(database));
  expect(targets).toEqual([1, 0, 2, undefined, 15, undefined, 3, 'none']);
  expect(map.whyUnplaced(3)).toContain('gives its number to another');
  expect(map.whyUnplaced(16)).toContain('only the databases 0 to 15');
});

it.each([
  ['', [0, 2]],
  ['/', [0, 2]],
  ['/0', [0]],
  ['/2', [2]],
])('selects by the path "%s"', (path, selected) => {
  expect([0, 2].filter((database) => mapOf(path).isSelected(database))).toEqual(selected);
});

it.each(['', '1', '1:', ':1', '-1:2', '1:16', 'a:b', '1:2:3', '1:2,1:3', '1:3,2:3'])(
  'refuses --map "%s"',
  (text) => expect(() => mapOf('', ...text.split(','))).toThrow(/^--map /),
);

it('refuses to map a database that the URL does not select', () => {
  expect(() => mapOf('/2', '1:0')).toThrow('the URL selects another');
});
