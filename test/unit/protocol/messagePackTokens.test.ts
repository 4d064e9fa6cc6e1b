import { expect, it } from 'vitest';
import { pack } from '../../../src/protocol/messagePack.js';
import { hasOnlyJsonTypes } from '../../../src/protocol/messagePackTokens.js';

const LONG = Array.from({ length: 20 }, (_, n) => n);
const nest = (value: unknown) => ({ first: {}, list: [[], LONG, { value }], last: 1 });

it('accepts the types of JSON, at any depth', () => {
  const wide = Object.fromEntries(LONG.map((n) => [`field ${n}`, n]));
  for (const value of [null, true, -1, 2 ** 40, 0.5, '', 'é'.repeat(300), wide])
    expect([value, nest(value)].map((it) => hasOnlyJsonTypes(pack(it)))).toEqual([true, true]);
});

it('finds the types that JSON would change', () => {
  const others = [1n, 2n ** 63n, 2n ** 80n, new Date(0), Buffer.of(1), new Set([1]), NaN, Infinity];
  for (const value of others)
    expect([value, nest(value)].map((it) => hasOnlyJsonTypes(pack(it)))).toEqual([false, false]);
});

it.each([
  ['a number as a key', '82a161900102'],
  ['a missing element', '9201'],
  ['a cut float', 'cb00'],
  ['a second value', '0101'],
])('refuses %s', (_, hex) => {
  expect(hasOnlyJsonTypes(Buffer.from(hex, 'hex'))).toBe(false);
});
