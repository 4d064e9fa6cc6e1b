import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { FormatError } from '../../../src/base/fields.js';
import { seededRandom } from '../../../src/base/random.js';
import { murmur3 } from '../../../src/topology/murmur.js';
import {
  MAX_MEMBERS,
  MAX_TOTAL_WEIGHT,
  type Topology,
  validateTopology,
} from '../../../src/topology/topology.js';
import {
  decodeTopology,
  encodeTopology,
  topologyDigest,
} from '../../../src/topology/topologyCodec.js';
import { firstTopology, layout, member, mixedNodes } from '../cluster/support/clusters.js';

const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/** Arbitrary valid topologies. */
const topologies: fc.Arbitrary<Topology> = fc
  .record({
    seed: fc.integer(),
    count: fc.integer({ min: 1, max: 40 }),
    number: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
    strategy: fc.constantFrom('multi-master', 'primary-replica', 'chain'),
    splits: fc.uniqueArray(fc.uint8Array({ minLength: 1, maxLength: 128 }), {
      maxLength: 20,
      selector: (bytes) => bytes.join(),
    }),
    ranged: fc.boolean(),
    moving: fc.boolean(),
    unsharded: fc.option(fc.integer({ min: 1, max: 0xffff }), { freq: 2 }),
  })
  .map(({ seed, count, number, strategy, splits, ranged, moving, unsharded }) => {
    const random = seededRandom(seed);
    const nodes = mixedNodes(random, count, 4);
    const froms = [new Uint8Array(0), ...splits.sort((a, b) => Buffer.compare(a, b))];
    const ranges = ranged ? froms.map((from, at) => ({ id: at * 7, from })) : [];
    const optional = ranged || unsharded === null ? {} : { unsharded };
    const one = { ...layout(nodes, 1 + random.below(7)), ranges, ...optional };
    const head: Topology = {
      ...firstTopology(nodes),
      version: number,
      epoch: 1 + random.below(Math.min(number, 1000)),
      previousDigest: 'fedcba9876543210',
      strategy: strategy as Topology['strategy'],
      partitioner: ranged ? 'range' : 'hash',
      target: one,
    };
    return moving ? { ...head, previous: { ...one, replicas: 1 } } : head;
  });

describe('MurmurHash3', () => {
  test.each([
    ['', 0, 0],
    ['', 1, 0x514e28b7],
    ['', 0xffffffff, 0x81f16f39],
    ['test', 0, 0xba6bd213],
    ['test', 0x9747b28c, 0x704b81dc],
    ['Hello, world!', 0, 0xc0363e43],
    ['Hello, world!', 0x9747b28c, 0x24884cba],
    ['The quick brown fox jumps over the lazy dog', 0x9747b28c, 0x2fa826cd],
    ['a', 0x9747b28c, 0x7fa09ea6],
    ['aa', 0x9747b28c, 0x5d211726],
    ['aaa', 0x9747b28c, 0x283e0130],
  ])('of %j with seed %i matches the reference', (value, seed, hash) => {
    expect(murmur3(text(value), seed)).toBe(hash);
  });
});

describe('a topology', () => {
  test('round-trips through its encoding and has a digest', () => {
    fc.assert(
      fc.property(topologies, (topology) => {
        const bytes = encodeTopology(topology);
        const decoded = decodeTopology(bytes);
        expect(decoded).toEqual(topology);
        expect(encodeTopology(decoded)).toEqual(bytes);
        expect(topologyDigest(decoded)).toMatch(/^[0-9a-f]{16}$/);
      }),
      { numRuns: 200 },
    );
  });

  test('is encoded with the documented layout', () => {
    const topology = { ...firstTopology([member('a')]), version: 7, epoch: 3 };
    const bytes = encodeTopology(topology);
    const view = new DataView(bytes.buffer);
    expect(view.getUint16(0, true)).toBe(1);
    expect(Array.from(bytes.subarray(2, 8))).toEqual([0, 0, 0, 0, 0, 0]);
    expect(view.getBigUint64(8, true)).toBe(0x00c0ffee00c0ffeen);
    expect(view.getBigUint64(16, true)).toBe(7n);
    expect(view.getBigUint64(24, true)).toBe(0n);
    expect(view.getBigUint64(32, true)).toBe(3n);
    expect(bytes[40]).toBe('test'.length);
    const layoutAt = 40 + 5;
    expect(Array.from(bytes.subarray(layoutAt, layoutAt + 6))).toEqual([3, 0, 1, 0, 0, 0]);
    expect(view.getBigUint64(layoutAt + 6, true)).toBe(0xb0n);
    expect(Array.from(bytes.subarray(layoutAt + 14, layoutAt + 18))).toEqual([1, 0, 0, 0]);
    expect(view.getUint16(layoutAt + 18, true)).toBe(7700);
    expect(view.getUint16(layoutAt + 20, true)).toBe(7701);
    expect(bytes.length).toBe(layoutAt + 22 + 2 + 10 + 1);
  });

  test('detects truncated, extended and corrupted encodings', () => {
    fc.assert(
      fc.property(topologies, fc.nat(), fc.integer({ min: 1, max: 255 }), (one, at, flip) => {
        const bytes = encodeTopology(one);
        expect(() => decodeTopology(bytes.subarray(0, at % bytes.length))).toThrow(FormatError);
        expect(() => decodeTopology(Buffer.concat([bytes, Buffer.from([0])]))).toThrow(FormatError);
        const changed = bytes.slice();
        const offset = at % bytes.length;
        changed[offset] = (changed[offset] as number) ^ flip;
        try {
          expect(topologyDigest(decodeTopology(changed))).not.toBe(topologyDigest(one));
        } catch (error) {
          expect(error).toBeInstanceOf(FormatError);
        }
      }),
      { numRuns: 300 },
    );
  });

  test('fails validation with a specific message', () => {
    const good = firstTopology([member('a'), member('b')]);
    expect(validateTopology(good)).toBeUndefined();
    const invalid: [Partial<Topology>, RegExp][] = [
      [{ cluster: 'x' }, /16 hex/],
      [{ version: 0 }, /invalid version/],
      [{ epoch: 2 }, /epoch/],
      [{ name: 'ü' }, /name/],
      [{ target: { ...good.target, replicas: 8 } }, /replicas/],
      [{ target: { ...good.target, members: [] } }, /members/],
      [{ target: { ...good.target, members: [member('b'), member('a')] } }, /sorted by id/],
      [{ target: { ...good.target, members: [member('a'), member('a')] } }, /sorted by id/],
      [{ target: layout([member('a', { weight: 0 })], 1) }, /weigh/],
      [{ target: layout([member('a', { weight: 1001 })], 1) }, /weight of a/],
      [{ target: layout([member('a b')], 1) }, /invalid node name/],
      // Gossip rejects this name, so the member could never be seen alive.
      [{ target: layout([member('-a')], 1) }, /invalid node name/],
      [{ target: layout([member('a', { host: '' })], 1) }, /host/],
      [{ target: layout([member('a', { port: 0 })], 1) }, /port/],
      [{ target: layout([member('a', { instanceId: '1' })], 1) }, /instance id/],
      [{ target: { ...good.target, ranges: [{ id: 0, from: text('') }] } }, /split/],
      [{ partitioner: 'range' }, /ranges/],
      [{ previous: layout([], 1) }, /members/],
    ];
    for (const [change, problem] of invalid) {
      expect(validateTopology({ ...good, ...change })).toMatch(problem);
      expect(() => encodeTopology({ ...good, ...change })).toThrow(FormatError);
    }
  });

  test('enforces the member and weight limits', () => {
    const many = Array.from({ length: MAX_MEMBERS }, (_, n) => member(`node-${n}`));
    expect(validateTopology(firstTopology(many))).toBeUndefined();
    expect(validateTopology(firstTopology([...many, member('one-more')]))).toMatch(/members/);
    const heavy = many.map((one) => ({ ...one, weight: 1 + MAX_TOTAL_WEIGHT / MAX_MEMBERS }));
    expect(validateTopology(firstTopology(heavy))).toMatch(/weigh/);
  });
});
