import { expect, it } from 'vitest';
import { decodeTaggedEntry, encodeTaggedEntry } from '../../../src/protocol/taggedEntry.js';
import { ENCODING_UTF8 } from '../../../src/protocol/wire.js';

const TOKEN = 'abcdefghijklmnop';
const tags = new Map([['é', TOKEN]]);
const bytes = encodeTaggedEntry(tags, 'v', ENCODING_UTF8);

it('has the documented layout', () => {
  expect(Buffer.from(bytes)).toEqual(Buffer.from(`\x01\x02\x00é${TOKEN}\x01v`));
  expect(decodeTaggedEntry(bytes)).toEqual({
    tags,
    staleMs: 0,
    encoding: 1,
    value: Uint8Array.of(0x76),
  });
});

it('is malformed if it ends before its value, or has no plain encoding', () => {
  for (let length = 0; length < bytes.length - 1; length++)
    expect(decodeTaggedEntry(bytes.subarray(0, length))).toBeUndefined();
  expect(decodeTaggedEntry(encodeTaggedEntry(tags, 'v', 0x60))).toBeUndefined();
});
