import fc from 'fast-check';
import { expect, test } from 'vitest';
import { FormatError } from '../../../src/base/fields.js';
import { fromBase64Url, toBase64Url } from '../../../src/protocol/base64Url.js';

test("encodes and decodes like Node's Buffer", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 70, size: 'max' }), (bytes) => {
      const text = Buffer.from(bytes).toString('base64url');
      expect(toBase64Url(bytes)).toBe(text);
      expect(fromBase64Url(text)).toEqual(bytes);
    }),
  );
});

test.each(['A', 'AAAAA', 'AA==', 'A+/A', 'AA A', 'AAé', 'AA😀'])('refuses %s', (text) => {
  expect(() => fromBase64Url(text)).toThrow(FormatError);
});
