/** Generated values, and the properties that every way of storing a value must have. */
import { deepStrictEqual } from 'node:assert';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { seed } from './seed.js';
import { bySet } from './sets.js';

/** Stores a value and reads it back. */
export interface ValueStore {
  set(key: string, value: unknown): unknown;
  get(key: string): unknown;
}

const AWKWARD_UNITS = ['a', 'é', '語', '😀', '\ud83d', '\ude00', '\ufeff', '\0', '"'];

/** Includes lone surrogates, and strings long enough for the decoder to switch methods. */
const text = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.string({ unit: fc.constantFrom(...AWKWARD_UNITS) }),
  fc
    .tuple(fc.constantFrom(...AWKWARD_UNITS), fc.nat(300))
    .map(([first, length]) => first + 'x'.repeat(length)),
);

const key = fc.oneof(text, fc.constantFrom('__proto__', 'constructor', 'toJSON', 'then', '0'));

const jsonLeaf = fc.oneof(text, fc.double(), fc.integer(), fc.boolean(), fc.constant(null));

const leaf = fc.oneof(
  jsonLeaf.filter((value) => !Object.is(value, -0)),
  fc.constantFrom(undefined, Number.NaN, Number.NEGATIVE_INFINITY, /a.\/(b)/giu),
  fc.bigInt(),
  fc.bigInt({ min: -(2n ** 64n), max: 2n ** 64n }),
  fc.date({ noInvalidDate: true }),
  fc.uint8Array().map((bytes) => Buffer.from(bytes)),
  fc.oneof(
    fc.uint8Array(),
    fc.uint8Array().map((bytes) => bytes.buffer),
    fc.uint8Array({ minLength: 1 }).map((bytes) => new DataView(bytes.buffer, 1)),
    fc.int16Array().map((numbers) => numbers.subarray(1)),
    fc.float64Array({ noNaN: true }),
    fc.bigInt64Array(),
  ),
);

const SMALL = { maxLength: 4 };

function objectsOf(member: fc.Arbitrary<unknown>): fc.Arbitrary<object> {
  return fc.array(fc.tuple(key, member), SMALL).map((entries) => Object.fromEntries(entries));
}

const { plain, rich } = fc.letrec((tie) => ({
  plain: fc.oneof(
    { maxDepth: 4 },
    jsonLeaf,
    fc.array(tie('plain'), SMALL),
    objectsOf(tie('plain')),
  ),
  rich: fc.oneof(
    { maxDepth: 4 },
    leaf,
    fc.array(tie('rich'), SMALL),
    objectsOf(tie('rich')),
    fc.array(tie('rich'), SMALL).map((members) => new Set(members)),
    fc.array(fc.tuple(tie('rich'), tie('rich')), SMALL).map((entries) => new Map(entries)),
  ),
}));

/** At the top, a string is UTF-8, a `Uint8Array` is read as a `Buffer`, and undefined is a miss. */
function hasOwnRuleAtTop(value: unknown): boolean {
  if (typeof value === 'string') return /\p{Surrogate}/u.test(value);
  return value === undefined || (value instanceof Uint8Array && !Buffer.isBuffer(value));
}

class Account {
  readonly id = 7;
}

const refusedLeaf = fc.constantFrom<unknown>(
  () => 1,
  Symbol('s'),
  Promise.resolve('Ada'),
  new Account(),
  new Error('failed'),
  new WeakMap(),
  new SharedArrayBuffer(1),
  new (class Registry extends Map {})(),
  Object(1),
  [1].values(),
);

/** Ways to put a value into a container, each with the path that leads to it. */
const CONTAINERS: readonly (readonly [path: string, wrap: (inner: unknown) => unknown])[] = [
  ['.user', (user) => ({ id: 1, user })],
  ['["by day"]', (inner) => ({ 'by day': inner })],
  ['.__proto__', (inner) => Object.fromEntries([['__proto__', inner]])],
  ['[1]', (inner) => [0, inner]],
  ['.values()[1]', (inner) => new Set([0, inner])],
  ['.keys()[0]', (inner) => new Map([[inner, 0]])],
  ['.values()[0]', (inner) => new Map([['k', inner]])],
  ['.list[0]', (inner) => ({ toJSON: () => ({ list: [inner] }) })],
];

/** In Bun 1.5.0, `deepStrictEqual` fails on maps with two equal objects as keys, so use lists. */
function comparable(value: unknown): unknown {
  if (!('bun' in process.versions) || typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(comparable);
  if (value instanceof Map || value instanceof Set)
    return [value.constructor, ...[...value].map(comparable)];
  const isPlain = Object.getPrototypeOf(value) === Object.prototype;
  return isPlain ? [Object, ...Object.entries(value).map(comparable)] : value;
}

/** Declares the property tests. A failure reports the seed, which `SEED` sets. */
export function testValueProperties(open: () => ValueStore): void {
  const parameters = { seed, numRuns: bySet({ quick: 200, nightly: 5000 }) };
  const roundTrip = async (value: unknown): Promise<unknown> => {
    await open().set('value', value);
    return open().get('value');
  };

  test('a supported value comes back as it went in', async () => {
    const values = rich.filter((value) => !hasOwnRuleAtTop(value));
    const property = fc.asyncProperty(values, async (value) => {
      deepStrictEqual(comparable(await roundTrip(value)), comparable(value));
    });
    await fc.assert(property, parameters);
  });

  test('plain data has the same JSON after a round trip', async () => {
    const values = plain.filter((value) => !hasOwnRuleAtTop(value));
    const property = fc.asyncProperty(values, async (value) => {
      expect(JSON.stringify(await roundTrip(value))).toBe(JSON.stringify(value));
    });
    await fc.assert(property, parameters);
  });

  test('anything else is refused at any depth, with its path, and stores nothing', async () => {
    await open().set('kept', 'before');
    const nesting = fc.array(fc.constantFrom(...CONTAINERS), { maxLength: 6 });
    const property = fc.asyncProperty(refusedLeaf, nesting, async (refused, containers) => {
      const value = containers.reduceRight((inner, [, wrap]) => wrap(inner), refused);
      const path = containers.map(([step]) => step).join('');
      await expect(async () => open().set('kept', value)).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
        message: expect.stringContaining(`cannot store value${path}: `),
      });
      expect(await open().get('kept')).toBe('before');
    });
    await fc.assert(property, parameters);
  });
}
