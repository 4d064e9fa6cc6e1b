import { describe, expect, test } from 'vitest';
import { tryParseJson } from '../../../src/base/json.js';

describe('tryParseJson', () => {
  test.each([
    ['{"a":["é"]}', { a: ['é'] }],
    ['null', null],
    ['', undefined],
    ['{"a":', undefined],
  ])('reads %j as %j, from text and from bytes', (text, value) => {
    expect(tryParseJson(text)).toEqual(value);
    expect(tryParseJson(Buffer.from(text))).toEqual(value);
  });

  test('rejects bytes that are not UTF-8', () => {
    expect(tryParseJson(Uint8Array.of(0x22, 0xff, 0x22))).toBeUndefined();
  });
});
