import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { InvalidArgumentError, ValueError } from '../../../src/protocol/errors.js';
import { textBytes } from '../../../src/protocol/text.js';
import { decodeValue, encodeValue, encodingOf } from '../../../src/protocol/value.js';
import { ENCODING_MSGPACK, ENCODING_RAW, ENCODING_UTF8 } from '../../../src/protocol/wire.js';

function stored(value: unknown): { bytes: Uint8Array<ArrayBuffer>; encoding: number } {
  const encoding = encodingOf(value);
  const data = encodeValue(value, encoding);
  return { bytes: typeof data === 'string' ? textBytes(data) : Uint8Array.from(data), encoding };
}

function roundTrip(value: unknown): unknown {
  const { bytes, encoding } = stored(value);
  return decodeValue(bytes, 0, bytes.length, encoding);
}

describe('values', () => {
  test('arbitrary strings round-trip', () => {
    fc.assert(
      fc.property(fc.string({ unit: 'binary', maxLength: 300 }), (text) => {
        expect(encodingOf(text)).toBe(ENCODING_UTF8);
        expect(roundTrip(text)).toBe(text);
      }),
      { numRuns: 1000 },
    );
    expect(roundTrip('\ufeffbom')).toBe('\ufeffbom');
    expect(roundTrip('é'.repeat(1000))).toBe('é'.repeat(1000));
  });

  test('bytes pass through', () => {
    fc.assert(
      fc.property(fc.uint8Array(), (bytes) => {
        expect(encodeValue(bytes)).toBe(bytes);
        expect(roundTrip(bytes)).toEqual(Uint8Array.from(bytes));
      }),
    );
    const buffer = roundTrip(Buffer.from('abc'));
    expect(encodingOf(Buffer.from('abc'))).toBe(ENCODING_RAW);
    expect(Object.getPrototypeOf(buffer)).toBe(Uint8Array.prototype);
  });

  test('JSON values round-trip', () => {
    fc.assert(
      fc.property(fc.jsonValue({ noUnicodeString: false }), (value) => {
        fc.pre(typeof value !== 'string' && !JSON.stringify(value).includes('__proto__'));
        expect(encodingOf(value)).toBe(ENCODING_MSGPACK);
        // Neither MessagePack integers nor JSON have a negative zero.
        expect(JSON.stringify(roundTrip(value))).toBe(JSON.stringify(value));
      }),
      { numRuns: 500 },
    );
  });

  test.each([
    [null],
    [true],
    [0],
    [1.5],
    [2 ** 53],
    [2n ** 63n],
    [-(2n ** 70n)],
    [new Date(5)],
    [[]],
    [{}],
    [{ a: [1, { b: null }], c: undefined }],
    [new Set([1, 'x'])],
    [Float64Array.of(1.5, -2)],
    [{ bytes: Uint8Array.of(1, 2) }],
  ])('%o round-trips with its type', (value) => {
    expect(roundTrip(value)).toEqual(value);
  });

  test('a Map is decoded as a plain object', () => {
    expect(roundTrip(new Map([['a', 1]]))).toEqual({ a: 1 });
    expect(roundTrip(new Map([[7, 1]]))).toEqual({ 7: 1 });
    expect(() => encodingOf(new Map([[new Date(5), 1]]))).toThrow(InvalidArgumentError);
  });

  test('decoded values do not alias the source buffer, shared or not', () => {
    for (const value of [
      Uint8Array.of(1, 2, 3),
      { nested: Uint8Array.of(4, 5) },
      'text of a value',
    ]) {
      const { bytes, encoding } = stored(value);
      for (const buffer of [new ArrayBuffer(100), new SharedArrayBuffer(100)]) {
        const memory = new Uint8Array(buffer);
        memory.set(bytes, 7);
        const read = decodeValue(memory, 7, 7 + bytes.length, encoding);
        memory.fill(0xff);
        expect(read).toEqual(value);
      }
    }
  });

  test.each([[undefined], [() => 1], [Symbol('s')]])('%o is rejected', (value) => {
    expect(() => encodingOf(value)).toThrow(InvalidArgumentError);
  });

  test('promises and SharedArrayBuffers are rejected', () => {
    const withThen = (then: unknown): object => Object.fromEntries([['then', then]]);
    for (const thenable of [Promise.resolve('v'), withThen(() => 'v')]) {
      expect(() => encodingOf(thenable)).toThrow(/await is missing/);
      expect(() => encodingOf(thenable)).toThrow(InvalidArgumentError);
    }
    expect(() => encodingOf(new SharedArrayBuffer(8))).toThrow(InvalidArgumentError);
    expect(roundTrip(withThen('text'))).toEqual(withThen('text'));
  });

  test('unencodable values throw InvalidArgumentError', () => {
    const cyclic: Record<string, unknown> = {};
    cyclic.self = cyclic;
    expect(() => encodeValue(cyclic)).toThrow(InvalidArgumentError);
    expect(() => encodeValue([Symbol('s')])).toThrow(InvalidArgumentError);
    expect(roundTrip({ fine: 1 })).toEqual({ fine: 1 });
  });

  test('bytes that do not match their encoding throw ValueError', () => {
    expect(() => decodeValue(Uint8Array.of(0xdc, 0xff), 0, 2, ENCODING_MSGPACK)).toThrow(
      ValueError,
    );
    expect(() => decodeValue(Uint8Array.of(), 0, 0, ENCODING_MSGPACK)).toThrow(ValueError);
    expect(() => decodeValue(Uint8Array.of(1), 0, 1, 3)).toThrow(ValueError);
  });

  test('arbitrary bytes decode as MessagePack or throw ValueError', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
        try {
          decodeValue(bytes, 0, bytes.length, ENCODING_MSGPACK);
        } catch (error) {
          expect(error).toBeInstanceOf(ValueError);
        }
        expect(roundTrip([1, 'x'])).toEqual([1, 'x']);
      }),
      { numRuns: 2000 },
    );
  });

  test('invalid UTF-8 is replaced instead of rejected', () => {
    expect(decodeValue(Uint8Array.of(0xff), 0, 1, ENCODING_UTF8)).toBe('\ufffd');
  });
});
