import { describe, expect, test } from 'vitest';
import { WorkBudget } from '../../../../src/base/workBudget.js';
import type { StoredValue } from '../../../../src/protocol/typedValue.js';
import { encodeValue } from '../../../../src/protocol/value.js';
import { ENCODING_CUSTOM, ENCODING_MSGPACK } from '../../../../src/protocol/wire.js';
import { representationOf, storedValueOf } from '../../../../src/server/http/contentTypes.js';

const JSON_TYPE = 'application/json';
const MSGPACK_TYPE = 'application/vnd.msgpack';
const MIB = 1024 * 1024;

const serve = (value: Uint8Array, accept: string) =>
  representationOf({ value, encoding: ENCODING_MSGPACK }, accept);
const packed = (value: unknown): Uint8Array => encodeValue(value) as Uint8Array;

/** An array of msgpackr records: the key is given once, and each further object takes two bytes. */
function repeatedKey(keyBytes: number, count: number): Uint8Array {
  const definition = Buffer.from([0xdc, count >> 8, count & 0xff, 0xd4, 0x72, 0x40]);
  const objects = Buffer.from(`01${'4001'.repeat(count - 1)}`, 'hex');
  return Buffer.concat([definition, packed(['k'.repeat(keyBytes)]), objects]);
}

describe('a structured value', () => {
  test.each([
    ['', JSON_TYPE],
    ['*/*', JSON_TYPE],
    ['Application/JSON; charset=utf-8', JSON_TYPE],
    ['text/html, application/*;q=0.1', JSON_TYPE],
    [`${MSGPACK_TYPE}, ${JSON_TYPE}`, JSON_TYPE],
    [`${MSGPACK_TYPE};q=0.5, */*`, JSON_TYPE],
    [MSGPACK_TYPE, MSGPACK_TYPE],
    [`*/*, ${MSGPACK_TYPE}`, MSGPACK_TYPE],
    [`${JSON_TYPE};q=0.5, ${MSGPACK_TYPE}`, MSGPACK_TYPE],
    [`*/*, ${JSON_TYPE};q=0`, MSGPACK_TYPE],
    ['text/html', MSGPACK_TYPE],
  ])('with Accept "%s" is served as %s', (accept, type) => {
    expect(serve(packed({ a: 1 }), accept)?.type).toBe(type);
  });

  test('has a JSON form for every type', () => {
    const value = [
      [2n ** 70n, new Date(0), /a/g, undefined, Number.NaN],
      [Buffer.from('hi'), Uint8Array.of(104, 105).buffer, BigInt64Array.of(1n), new Set([1])],
      [new Map([['a', 1]]), new Map([[{ id: 1 }, 2]])],
    ];
    expect(JSON.parse(String(serve(packed(value), JSON_TYPE)?.body))).toEqual([
      ['1180591620717411303424', '1970-01-01T00:00:00.000Z', '/a/g', null, null],
      ['aGk=', 'aGk=', ['1'], [1]],
      [{ a: 1 }, [[{ id: 1 }, 2]]],
    ]);
  });

  test('is not converted if it is malformed, large, or expands without bound', () => {
    expect(serve(repeatedKey(1, 2), JSON_TYPE)?.body).toBe('[{"k":1},{"k":1}]');
    const large = packed([Buffer.alloc(4 * MIB)]);
    for (const bytes of [Uint8Array.of(0xdc, 0xff), large, repeatedKey(MIB, 60_000)]) {
      expect(serve(bytes, JSON_TYPE)).toBeUndefined();
      expect(serve(bytes, '*/*')?.type).toBe(MSGPACK_TYPE);
    }
  });

  test.each([
    ['many elements', Array(2000).fill({})],
    ['a long bigint', [2n ** 20_000n]],
    ['a long pattern', [new RegExp('a'.repeat(20))]],
    ['a typed array', [new Int16Array(2000)]],
  ])('with %s is served as it is stored if the budget is low', (_, value) => {
    const budget = new WorkBudget({ maxWork: 1000, maxHeapBytes: MIB });
    expect(budget.run(() => serve(packed(value), '*/*'))?.type).toBe(MSGPACK_TYPE);
    expect(serve(packed(value), '*/*')?.type).toBe(JSON_TYPE);
  });
});

test('a JSON body that is too large to validate is rejected', () => {
  const body = Buffer.alloc(16 * MIB + 1, '1');
  expect(storedValueOf(JSON_TYPE, body)).toMatchObject({ code: 'TOO_LARGE' });
});

test('a JSON body may be nested as deeply as a value of the client, and no deeper', () => {
  const nested = (levels: number): string => `${'['.repeat(levels)}1${']'.repeat(levels)}`;
  expect(() => encodeValue(JSON.parse(nested(200)))).not.toThrow();
  expect(storedValueOf(JSON_TYPE, Buffer.from(nested(200)))).toHaveProperty('value');
  expect(() => encodeValue(JSON.parse(nested(201)))).toThrow();
  expect(storedValueOf(JSON_TYPE, Buffer.from(nested(201)))).toMatchObject({
    code: 'BAD_REQUEST',
  });
});

test.each([
  ['Application/X-Protobuf; charset=x; MESSAGETYPE="a.B"', 'application/protobuf; messageType=a.B'],
  ['application/x-msgpack', MSGPACK_TYPE],
  ['application/json-seq', 'application/octet-stream'],
])('a body of %s is served as %s', (given, type) => {
  const stored = storedValueOf(given, Uint8Array.of(1)) as StoredValue;
  expect(representationOf(stored, MSGPACK_TYPE)).toEqual({ type, body: Uint8Array.of(1) });
});

test.each([
  ['application/protobuf', 'needs the parameter messageType'],
  ['application/vnd.orlop.custom; name="a b"', 'needs a type name'],
])('a body of %s is rejected', (type, message) => {
  const rejection = { code: 'BAD_REQUEST', message: expect.stringContaining(message) };
  expect(storedValueOf(type, Uint8Array.of(1))).toMatchObject(rejection);
});

test('a forged type name does not reach the content type', () => {
  const value = Buffer.from('\x04a\r\nb');
  const type = 'application/octet-stream';
  expect(representationOf({ value, encoding: ENCODING_CUSTOM }, '')).toEqual({ type, body: value });
});
