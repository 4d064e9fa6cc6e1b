/** The serializers, through the embedded cache. `test/e2e/serializers.test.ts` has the client. */
import { deepStrictEqual } from 'node:assert';
import { create } from '@bufbuild/protobuf';
import fc from 'fast-check';
import { afterAll, describe, expect, test } from 'vitest';
import {
  OrderSchema,
  type User,
  UserSchema,
} from '../../../examples/serializers/shop/v1/shop_pb.js';
import {
  createCache,
  InvalidArgumentError,
  type Serializer,
  SerializerMismatchError,
  ValueError,
} from '../../../src/embedded/index.js';
import { protobuf } from '../../../src/protocol/protobuf.js';

const cache = createCache({ memory: '16mb', maxThreads: 1 });
afterAll(() => cache.close());

const csv: Serializer<string[]> = {
  name: 'csv',
  encode: (cells) => Buffer.from(cells.join()),
  decode: (bytes) => Buffer.from(bytes).toString().split(','),
};
const raw = cache.withSerializer('raw');
const json = cache.withSerializer('json');
const users = cache.withSerializer(protobuf(UserSchema));
const rows = cache.withSerializer(csv);
const ada = create(UserSchema, { name: 'Ada', id: 2n ** 64n - 1n, avatar: Uint8Array.of(1) });

function errorOf(call: () => unknown): Error {
  try {
    call();
  } catch (error) {
    return error as Error;
  }
  throw new Error('the call did not throw');
}

describe('the JSON serializer', () => {
  test('returns any value as it went in, or refuses it', () => {
    const all = { withBigInt: true, withDate: true, withMap: true, withSet: true };
    const anything = fc.anything({ ...all, withTypedArray: true, withSparseArray: true });
    const check = (value: unknown, isJson: boolean): void => {
      try {
        json.set('k', value);
      } catch (error) {
        if (isJson || !(error instanceof InvalidArgumentError)) throw error;
        return;
      }
      deepStrictEqual(json.get('k'), withoutNegativeZero(value));
      deepStrictEqual(cache.get('k'), withoutNegativeZero(value));
    };
    fc.assert(fc.property(anything, (value) => check(value, false)));
    fc.assert(fc.property(fc.jsonValue(), (value) => check(value, true)));
    check(JSON.parse('{"__proto__":["\\ud800","\\ufeff"],"\\udc00":1}'), true);
  });

  test.each([
    [{ at: new Date(0) }, 'value.at: JSON has no Date'],
    [[Number.NaN], 'value[0]: JSON has no NaN'],
    [{ a: undefined }, 'value.a: JSON has no undefined'],
    [Buffer.of(1), 'value: JSON has no Uint8Array'],
  ])('names the part that it refuses', (value, message) => {
    expect(() => json.set('k', value)).toThrow(message);
  });

  test('stores a plain document', () => {
    json.set('k', 'a');
    expect(raw.get('k')).toEqual({ encoding: 'json', data: new TextEncoder().encode('"a"') });
  });
});

function withoutNegativeZero(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value === 0 ? 0 : value;
  if (Array.isArray(value)) return value.map(withoutNegativeZero);
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([k, v]) => [k, withoutNegativeZero(v)]));
}

describe('the protobuf serializer', () => {
  test('stores the wire format with the message type, and returns a copy', () => {
    users.set('k', create(UserSchema, { avatar: Uint8Array.of(7) }));
    const data = Uint8Array.of(0x22, 1, 7);
    expect(raw.get('k')).toEqual({ encoding: 'protobuf', typeName: 'shop.v1.User', data });
    const first = users.get('k');
    users.set('k', ada);
    expect([users.get('k'), first?.avatar]).toEqual([ada, Uint8Array.of(7)]);
  });

  test('keeps an empty message, unknown fields, and a float to 32 bits', () => {
    users.set('k', create(UserSchema));
    expect(users.get('k')).toEqual(create(UserSchema));
    users.set('k', create(UserSchema, { rating: 0.1 }));
    expect(users.get('k')?.rating).toBe(Math.fround(0.1));
    const newer = { typeName: 'shop.v1.User', data: Uint8Array.of(0x78, 1) };
    raw.set('k', { encoding: 'protobuf', ...newer });
    users.set('copy', users.get('k') as User);
    expect(raw.get('copy')).toMatchObject(newer);
  });

  const nested = (levels: number): User =>
    create(UserSchema, levels === 0 ? {} : { referrer: nested(levels - 1) });
  test.each<[string, unknown]>([
    ['not a message of this type', { name: 'Ada' }],
    ['not a message of this type', create(OrderSchema)],
    ['value.nmae is not a field', { ...ada, nmae: 'Ada' }],
    ['value.name is not a field, or does not fit', { ...ada, name: 7 }],
    ['value.referrer.roles[0]', { ...ada, referrer: { ...ada, roles: ['\ud800'] } }],
    ['uint64', { ...ada, id: -1n }],
    ['recursion', nested(150)],
  ])('refuses a value: %s', (message, value) => {
    const error = errorOf(() => users.set('refused', value as User));
    expect(error).toBeInstanceOf(InvalidArgumentError);
    expect(error.message).toContain(message);
    expect(cache.has('refused')).toBe(false);
  });
});

describe('a custom serializer', () => {
  test('applies to every method', () => {
    const own = createCache({ memory: '16mb', maxThreads: 1, serializer: csv });
    own.setMany([['a', ['1', '2']]]);
    expect(own.getMany(['a', 'b'])).toEqual([['1', '2'], undefined]);
    expect(own.getWithMeta('a')?.value).toEqual(['1', '2']);
    expect(own.setWithMeta('a', ['3'], { returnOld: true }).old).toEqual(['1', '2']);
    expect(own.delWithMeta('a', { returnOld: true }).old).toEqual(['3']);
    own.getOrSet('a', () => ['4']);
    expect(own.getOrSet('a', () => ['5'])).toEqual(['4']);
    own.withSerializer('json').close();
    expect(() => own.get('a')).toThrow('closed');
  });

  test.each([
    undefined,
    'cbor',
    { name: 'a' },
    { ...csv, name: 'a b' },
    { ...csv, encoding: 'json' },
  ])('is validated: %o', (serializer) => {
    expect(() => cache.withSerializer(serializer as never)).toThrow(InvalidArgumentError);
  });

  test('must encode to bytes, and decode to a value', () => {
    const withText = cache.withSerializer({ ...csv, encode: () => 'a' as never });
    expect(() => withText.set('k', [])).toThrow('did not return a Uint8Array');
    rows.set('k', ['a']);
    const view = cache.withSerializer<unknown>({ ...csv, decode: () => undefined });
    expect(() => view.getMany(['k', 'k'])).toThrow(ValueError);
    expect(rows.get('k')).toEqual(['a']);
  });

  test('may use the cache while it decodes', () => {
    rows.set('k', ['a']);
    rows.set('l', ['b']);
    cache.set('other', 'o'.repeat(100), { ttl: '1h' });
    const decode = (bytes: Uint8Array): string[] => {
      cache.getWithMeta('other');
      return csv.decode(bytes);
    };
    const view = cache.withSerializer({ ...csv, decode });
    expect(view.getMany(['k', 'l'])).toEqual([['a'], ['b']]);
    expect(view.getWithMeta('k')).toEqual(rows.getWithMeta('k'));
  });
});

test('a value of another serializer is an error that names both, and not the value', () => {
  const order = create(OrderSchema, { quantities: { secret: 1 } });
  const formats = [
    ['msgpack', cache, ['secret']],
    ['json', json, ['secret']],
    ['protobuf shop.v1.User', users, create(UserSchema, { name: 'secret' })],
    ['protobuf shop.v1.Order', cache.withSerializer(protobuf(OrderSchema)), order],
    ['custom csv', rows, ['secret']],
    ['custom shop.v1.User', cache.withSerializer({ ...csv, name: 'shop.v1.User' }), ['secret']],
  ] as const;
  for (const [stored, writer, value] of formats) {
    writer.set('k', value as never);
    for (const [expected, view] of formats) {
      const read = (): unknown => (view as typeof json).get('k');
      if (stored === expected || (stored === 'json' && expected === 'msgpack')) {
        expect(read()).toEqual(value);
        continue;
      }
      const error = errorOf(read);
      expect(error).toBeInstanceOf(SerializerMismatchError);
      expect(error).toMatchObject({ code: 'SERIALIZER_MISMATCH', stored, expected });
      expect(error.message).toBe(
        `the value is stored as ${stored}, but the serializer is ${expected}`,
      );
    }
  }
});

test('a malformed value is an error that does not quote it', () => {
  const data = Buffer.from('secret');
  raw.set('json', { encoding: 'json', data });
  raw.set('user', { encoding: 'protobuf', typeName: 'shop.v1.User', data });
  for (const read of [() => json.get('json'), () => cache.get('json'), () => users.get('user')]) {
    expect(errorOf(read)).toBeInstanceOf(ValueError);
    expect(errorOf(read).message).not.toContain('secret');
  }
});
