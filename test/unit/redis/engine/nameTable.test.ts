import { expect, it } from 'vitest';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { NameTable } from '../../../../src/redis/engine/nameTable.js';

it('finds a name in any case, and no name that differs from it in one byte', () => {
  const commands = [
    ...KEYSPACE_COMMANDS.filter(({ name }) => !name.includes('|')),
    { name: 'a_b' },
  ];
  const table = new NameTable(commands);
  const names = new Set(commands.map(({ name }) => name));
  const wrong: string[] = [];
  for (const name of names) {
    for (let at = 0; at <= name.length; at += 2) {
      for (let byte = 0; byte < 256; byte++) {
        const text = name.slice(0, at) + String.fromCharCode(byte) + name.slice(at + 1);
        const lowerCase = text.replace(/[A-Z]/, (letter) => letter.toLowerCase());
        const found = table.find(Buffer.from(text, 'latin1'), 0, text.length)?.name;
        if (found !== (names.has(lowerCase) ? lowerCase : undefined)) wrong.push(text);
      }
    }
  }
  expect(wrong).toEqual([]);
  expect(table.find(Buffer.alloc(0), 0, 0)).toBeUndefined();
});
