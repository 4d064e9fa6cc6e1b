import { deepStrictEqual } from 'node:assert';
import { runInNewContext } from 'node:vm';
import fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { InvalidArgumentError, ValueError } from '../../../src/protocol/errors.js';
import { pack } from '../../../src/protocol/messagePack.js';
import { textBytes } from '../../../src/protocol/text.js';
import { decodeValue, encodeValue, encodingOf } from '../../../src/protocol/value.js';
import { MAX_VALUE_DEPTH, toPackable } from '../../../src/protocol/valueValidation.js';
import { ENCODING_MSGPACK, ENCODING_RAW, ENCODING_UTF8 } from '../../../src/protocol/wire.js';
import { testValueProperties } from '../../support/values.js';

// As in a browser. The tests of the client and the embedded cache use the native string decoder.
vi.hoisted(() => vi.stubEnv('MSGPACKR_NATIVE_ACCELERATION_DISABLED', 'true'));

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

  test('plain data is encoded to the bytes that msgpackr makes of its copy', () => {
    const expectSameBytes = (value: unknown): void =>
      deepStrictEqual(stored([value]).bytes, Uint8Array.from(pack(toPackable([value]))));
    const anything = { withBigInt: true, withDate: true, withMap: true, withSparseArray: true };
    fc.assert(fc.property(fc.anything({ ...anything, stringUnit: 'binary' }), expectSameBytes));
    for (const bits of [4, 5, 7, 8, 15, 16, 31, 32]) {
      for (const size of [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]) {
        expectSameBytes([size, -size, size + 0.5]);
        if (bits > 16) continue;
        expectSameBytes(['x'.repeat(size), 'é'.repeat(size), 'é'.repeat(size >> 1)]);
        expectSameBytes(new Array(size).fill(0));
        expectSameBytes(Object.fromEntries(Array.from({ length: size }, (_, n) => [`k${n}`, 0])));
      }
    }
  });

  test('a getter may encode another value', () => {
    const value = {
      before: 'a',
      get inner() {
        return roundTrip({ nested: [1, 2] });
      },
    };
    expect(roundTrip(value)).toEqual({ before: 'a', inner: { nested: [1, 2] } });
  });

  test('bytes pass through', () => {
    fc.assert(
      fc.property(fc.uint8Array(), (bytes) => {
        expect(encodeValue(bytes)).toBe(bytes);
        expect(roundTrip(bytes)).toEqual(Buffer.from(bytes));
      }),
    );
    const buffer = roundTrip(Buffer.from('abc'));
    expect(encodingOf(Buffer.from('abc'))).toBe(ENCODING_RAW);
    expect(Object.getPrototypeOf(buffer)).toBe(Buffer.prototype);
  });

  const memory = new Map<string, unknown>();
  testValueProperties(() => ({
    set: (key, value) => memory.set(key, roundTrip(value)),
    get: (key) => memory.get(key),
  }));

  test.each([
    [null],
    [true],
    [0],
    [1.5],
    [2 ** 53],
    [2n ** 63n],
    [-(2n ** 70n)],
    [new Date(5)],
    [new Date(Number.NaN)],
    [{ byDay: new Map([[new Date(0), 1]]) }],
    [[]],
    [{}],
    [{ a: [1, { b: null }], c: undefined }],
    [new Set([1, 'x'])],
    [Float64Array.of(1.5, -2)],
    [{ bytes: Uint8Array.of(1, 2) }],
  ])('%o round-trips with its type', (value) => {
    expect(roundTrip(value)).toEqual(value);
  });

  test.each<[string, unknown, unknown]>([
    ['negative zero', [-0], [0]],
    ['a hole', Object.assign([], { 1: 'b' }), [undefined, 'b']],
    ['an object without a prototype', Object.assign(Object.create(null), { a: 1 }), { a: 1 }],
    ['a method under a symbol', { [Symbol('s')]: () => 1 }, {}],
    ['an object with toJSON', { url: new URL('http://a/') }, { url: 'http://a/' }],
    ['the argument of toJSON', { name: { toJSON: (key: string) => key } }, { name: 'name' }],
  ])('%s is simplified as JSON does', (_, value, expected) => {
    deepStrictEqual(roundTrip(value), expected);
  });

  test.each<[string, unknown]>([
    ['value.rows: its property "total"', { rows: Object.assign([1], { total: 70 }) }],
    ['value: its property "total"', Object.assign([], { 1: 'b', total: 70 })],
    ['value: its property "index"', /b/.exec('ab')],
    ['value[0]: its property "label"', [Object.assign(new Map(), { label: 'x' })]],
    ['value: its property Symbol(s)', { [Symbol('s')]: 1 }],
  ])('a part that would vanish is refused: %s', (message, value) => {
    expect(() => encodeValue(value)).toThrow(`cannot store ${message} would be lost`);
  });

  test('values of another realm round-trip', () => {
    const source = '[{ a: [new Date(5)] }, new Map([[1, new Set([/x/g])]]), Float32Array.of(1)]';
    const expected = [{ a: [new Date(5)] }, new Map([[1, new Set([/x/g])]]), Float32Array.of(1)];
    deepStrictEqual(roundTrip(runInNewContext(source)), expected);
  });

  test('a date that was created under fake timers comes back as a date', () => {
    vi.useFakeTimers({ toFake: ['Date'] });
    const value = { at: new Date(5) };
    vi.useRealTimers();
    deepStrictEqual(roundTrip(value), { at: new Date(5) });
  });

  test('a getter runs once, and its error is reported with its path', () => {
    let reads = 0;
    const value = {
      get count(): number {
        if (++reads > 1) throw new Error('no connection');
        return reads;
      },
    };
    expect(roundTrip(value)).toEqual({ count: 1 });
    expect(() => encodeValue([value])).toThrow('cannot store value[0].count: no connection');
  });

  test('the deepest accepted value can be read', () => {
    let value: unknown = 1;
    for (let depth = 0; depth < MAX_VALUE_DEPTH; depth++) value = new Map([[0, value]]);
    expect(stored(roundTrip(value))).toEqual(stored(value));
    expect(() => encodeValue([value])).toThrow(/…: it is nested more than 200 levels deep/);
  });

  test.each<[string, unknown]>([
    ['81a16101', { a: 1 }],
    ['810701', { 7: 1 }],
    ['91c4026869', [Buffer.from('hi')]],
    ['d4650093a9547970654572726f72a178d40000', new TypeError('x', { cause: undefined })],
    ['d44d0091920102', new Map([[1, 2]])],
    ['d44f009192a95f5f70726f746f5f5f01', JSON.parse('{"__proto__":1}')],
    ['c9000000034a5b315d', [1]],
  ])('the stored bytes %s stay readable', (hex, expected) => {
    const bytes = Uint8Array.from(Buffer.from(hex, 'hex'));
    deepStrictEqual(decodeValue(bytes, 0, bytes.length, ENCODING_MSGPACK), expected);
  });

  test('decoded values do not alias the source buffer, shared or not', () => {
    for (const value of [
      Buffer.of(1, 2, 3),
      { nested: Uint8Array.of(4, 5), buffer: Buffer.of(6) },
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

  test.each([[undefined], [() => 1], [Symbol('s')], [{ toJSON() {} }]])(
    '%o is rejected',
    (value) => {
      expect(() => encodeValue(value)).toThrow(InvalidArgumentError);
    },
  );

  test('promises and SharedArrayBuffers are rejected', () => {
    const withThen = (then: unknown): object => Object.fromEntries([['then', then]]);
    for (const thenable of [Promise.resolve('v'), withThen(() => 'v')]) {
      expect(() => encodeValue(thenable)).toThrow(/await is missing/);
      expect(() => encodeValue(thenable)).toThrow(InvalidArgumentError);
    }
    expect(() => encodeValue(new SharedArrayBuffer(8))).toThrow(InvalidArgumentError);
    expect(roundTrip(withThen('text'))).toEqual(withThen('text'));
  });

  test('unencodable values throw InvalidArgumentError', () => {
    const cyclic: Record<string, unknown> = {};
    cyclic.self = cyclic;
    expect(() => encodeValue(cyclic)).toThrow(InvalidArgumentError);
    expect(() => encodeValue([cyclic])).toThrow('value[0].self: it is a circular reference');
    expect(() => encodeValue(new Array(2 ** 32 - 1))).toThrow(/sparse array/);
    expect(() => encodeValue(new RegExp(String.fromCharCode(0xd800)))).toThrow(/lone surrogate/);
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
