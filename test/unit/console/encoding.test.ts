import fc from 'fast-check';
import { expect, it } from 'vitest';
import { printable } from '../../../src/console/format.js';
import {
  addressProblem,
  indentJson,
  keyUrl,
  parseHex,
  toHex,
} from '../../../src/console/keys/encoding.js';
import { parseTtl } from '../../../src/console/keys/ttl.js';

it('a URL names exactly its key, or is refused', () => {
  const parts = fc.constantFrom('.', '/', '\\', '%2e', '?', '#', ' ', '\t', 'a', '😀', '\ud800');
  fc.assert(
    fc.property(fc.string({ unit: parts, maxLength: 4 }), (key) => {
      if (addressProblem({ key }) !== undefined) {
        expect(() => keyUrl('keys', key)).toThrow();
        return;
      }
      const { pathname } = new URL(keyUrl('keys', key), 'http://node');
      expect(decodeURIComponent(pathname)).toBe(`/v1/keys/${key}`);
    }),
    { examples: [['.'], ['..'], ['a/..']] },
  );
});

it('a key that was not listed exactly cannot be addressed', () => {
  expect(addressProblem({ key: '\ufffd' })).toBeUndefined();
  expect(addressProblem({ key: '\ufffd', key_base64: '/w==' })).toMatch(/UTF-8/);
  expect(addressProblem({ key: 'start', key_truncated: true })).toMatch(/start/);
});

it('indents JSON as JSON.stringify does, but keeps large numbers', () => {
  fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 4 }), (value) => {
      expect(indentJson(JSON.stringify(value, null, 1))).toBe(JSON.stringify(value, null, 2));
    }),
  );
  expect(indentJson('[9007199254740993]')).toBe('[\n  9007199254740993\n]');
  expect(indentJson('[1')).toBeUndefined();
  expect(indentJson('['.repeat(2000) + ']'.repeat(2000))?.length).toBeLessThan(200_000);
});

it('reads the hex that it writes, and nothing else', () => {
  expect(parseHex(toHex(Uint8Array.of(0, 15, 255)))).toEqual(Uint8Array.of(0, 15, 255));
  for (const text of ['0', '0x00', 'gg']) expect(() => parseHex(text)).toThrow(/hex digits/);
});

it('escapes characters that would hide or reorder a key', () => {
  expect(printable('a\u202e\nb😀')).toBe('a\\u{202e}\\u{a}b😀');
  expect(printable('\u2028\u2029\u3164')).toBe('\\u{2028}\\u{2029}\\u{3164}');
  expect(printable('abcdef', 3)).toBe('abc…');
});

it('reads a time to live in several units, but no bare number', () => {
  expect(['1h 30m', '1d 0h', '1.5s', '1m5ms'].map(parseTtl)).toEqual([54e5, 864e5, 1500, 60_005]);
  for (const text of ['90', '1h 30', ' ', '0s', '-1s', '99999d', '1month'])
    expect(() => parseTtl(text), text).toThrow(/^The time to live/);
});
