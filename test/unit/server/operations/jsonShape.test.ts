import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { z } from 'zod';
import { WorkBudget } from '../../../../src/base/workBudget.js';
import { parseBody } from '../../../../src/server/http/jsonBody.js';
import { shapeOf } from '../../../../src/server/operations/jsonShape.js';
import { checkProperty } from '../../../support/seed.js';

const FILE = 'test/unit/server/operations/jsonShape.test.ts';
const PIECES = [
  ...'{}[],:"\\ \t\n\f-+.eE019uax/é\ufeff',
  'true',
  'nul',
  '"a"',
  '\\u00e9',
  '{}',
  '',
];

function isParsed(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

test('accepts exactly what JSON.parse accepts', () => {
  const piece = fc.constantFrom(...PIECES);
  const edited = fc
    .tuple(fc.json({ maxDepth: 3 }), fc.nat(), fc.nat(1), piece)
    .map(([text, position, removed, inserted]) => {
      const at = position % (text.length + 1);
      return text.slice(0, at) + inserted + text.slice(at + removed);
    });
  const random = fc.string({ unit: piece, maxLength: 6 });
  const property = fc.property(fc.oneof(edited, random), (text) => {
    expect(shapeOf(Buffer.from(text), 200).verdict === 'valid').toBe(isParsed(text));
  });
  checkProperty(FILE, 4000, property);
});

test('counts the parts, and stops at the depth limit', () => {
  const bytes = Buffer.from('{"a":[1,null,"s",{}],"b":true}');
  expect(shapeOf(bytes, 3)).toEqual({ verdict: 'valid', objects: 4, members: 2, scalars: 3 });
  expect(shapeOf(bytes, 2).verdict).toBe('too deep');
});

test.each([
  ['work', { maxWork: 1000, maxHeapBytes: 2 ** 30 }],
  ['memory', { maxWork: 1e6, maxHeapBytes: 2 ** 16 }],
])('a body over the budget of %s is not parsed', (limit, limits) => {
  const body = Buffer.from(JSON.stringify(Array(2000).fill({})));
  const parse = vi.spyOn(JSON, 'parse');
  try {
    expect(() => new WorkBudget(limits).run(() => parseBody(z.unknown(), body))).toThrow(limit);
    expect(parse).not.toHaveBeenCalled();
  } finally {
    parse.mockRestore();
  }
});
