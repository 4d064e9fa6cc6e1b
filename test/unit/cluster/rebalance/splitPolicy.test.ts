import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import {
  encodeLoads,
  estimateLoads,
  mergeLoads,
  parseLoads,
} from '../../../../src/cluster/rebalance/rangeLoad.js';
import {
  findSplitPoint,
  shortestBetween,
  type WeightedKey,
} from '../../../../src/cluster/rebalance/splitPoint.js';
import {
  chooseSplit,
  loadPressure,
  MAX_AUTOMATIC_RANGES,
  type RangeReport,
} from '../../../../src/cluster/rebalance/splitPolicy.js';
import { compareKeys } from '../../../../src/topology/topology.js';
import { replayLine, seed } from '../../../support/seed.js';

const key = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);
const limits = { maxBytes: 1000, hotRequestsPerSecond: 100, threshold: 0.5 };

const report = (changes: Partial<RangeReport>): RangeReport => ({
  from: key(''),
  bytes: 10,
  requestsPerSecond: 10,
  sizeSplitPoint: key('m'),
  loadSplitPoint: key('n'),
  ...changes,
});

describe('chooseSplit', () => {
  test('splits the largest oversized range at its size median', () => {
    const large = report({ from: key('user:1'), bytes: 1500, sizeSplitPoint: key('user:2') });
    const larger = report({ from: key('user:3'), bytes: 2500, sizeSplitPoint: key('user:7') });
    const split = chooseSplit([report({}), large, larger], 3, limits);
    expect(split).toEqual({ from: key('user:7'), reason: 'size' });
    expect(chooseSplit([report({}), report({ bytes: 1000 })], 3, limits)).toBeUndefined();
  });

  test('splits an overloaded range at its request median', () => {
    const hot = report({ from: key('h'), requestsPerSecond: 600, loadSplitPoint: key('ho') });
    const others = ['p', 'q'].map((from) => report({ from: key(from), requestsPerSecond: 300 }));
    expect(loadPressure(hot, 1200, 3, limits)).toBe(1);
    expect(chooseSplit([hot, ...others], 3, limits)).toBeUndefined();
    expect(chooseSplit([hot, ...others], 4, limits)).toEqual({ from: key('ho'), reason: 'load' });
    const few = others.map((item) => ({ ...item, requestsPerSecond: 1 }));
    expect(chooseSplit([report({ requestsPerSecond: 99 }), ...few], 4, limits)).toBeUndefined();
    const never = { ...limits, hotRequestsPerSecond: Number.POSITIVE_INFINITY };
    expect(chooseSplit([hot, ...others], 4, never)).toBeUndefined();
  });

  test('skips ranges without a valid split point', () => {
    const none = { sizeSplitPoint: undefined, loadSplitPoint: undefined };
    expect(chooseSplit([report({ bytes: 5000, ...none })], 3, limits)).toBeUndefined();
    const single = report({ from: key('m'), bytes: 5000 });
    expect(chooseSplit([single], 3, limits)).toBeUndefined();
    const long = report({ bytes: 5000, sizeSplitPoint: new Uint8Array(200).fill(9) });
    expect(chooseSplit([long], 3, limits)).toBeUndefined();
    // The split point lies in the next range.
    const other = report({ bytes: 5000, sizeSplitPoint: key('p') });
    expect(chooseSplit([other, report({ from: key('p') })], 3, limits)).toBeUndefined();
  });

  test('leaves some ranges for manual splits', () => {
    const many = Array.from({ length: MAX_AUTOMATIC_RANGES }, (_, n) => {
      const from = Uint8Array.of(n >> 8, n & 255);
      return report({ from, sizeSplitPoint: Uint8Array.of(...from, 1), bytes: 5000 });
    });
    expect(chooseSplit(many.slice(1), 3, limits)).toBeDefined();
    expect(chooseSplit(many, 3, limits)).toBeUndefined();
  });

  test('shortestBetween returns the shortest separating prefix', () => {
    expect(shortestBetween(key(''), key('abc'))).toEqual(key('a'));
    expect(shortestBetween(key('ab'), key('abcd'))).toEqual(key('abc'));
    expect(shortestBetween(key('abx'), key('ac'))).toEqual(key('ac'));
  });
});

describe('findSplitPoint', () => {
  const weighted = (...entries: [string, number][]): WeightedKey[] =>
    entries.map(([name, weight]) => ({ key: key(name), weight }));

  test('puts half of the weight on each side', () => {
    const keys = Array.from({ length: 100 }, (_, n) => `user:${String(n).padStart(3, '0')}`);
    const even = keys.map((name): [string, number] => [name, 1]);
    expect(text(findSplitPoint(weighted(...even)))).toBe('user:05');
    // The heavy keys sort first, so the median is among them.
    const skewed = keys.map((name, n): [string, number] => [name, n < 10 ? 100 : 1]);
    expect(text(findSplitPoint(weighted(...skewed)))).toBe('user:005');
  });

  test('returns undefined if one key has nearly all the weight', () => {
    expect(findSplitPoint(weighted(['a', 1], ['b', 98], ['c', 1]))).toBeUndefined();
    expect(findSplitPoint(weighted(['b', 5], ['b', 5]))).toBeUndefined();
    expect(findSplitPoint([])).toBeUndefined();
    expect(text(findSplitPoint(weighted(['a', 20], ['b', 75], ['c', 5])))).toBe('b');
  });

  test('splits random unsorted samples close to the median', () => {
    const random = seededRandom(seed);
    for (let round = 0; round < 300; round++) {
      const sample = Array.from({ length: 2 + random.below(60) }, () => ({
        key: random.bytes(1 + random.below(4)).map((byte) => byte % 5),
        weight: 1 + random.below(20),
      }));
      const middle = findSplitPoint(sample);
      if (middle === undefined) continue;
      const total = sample.reduce((sum, { weight }) => sum + weight, 0);
      const left = sample.filter((item) => compareKeys(item.key, middle) < 0);
      const share = left.reduce((sum, { weight }) => sum + weight, 0) / total;
      const heaviest = Math.max(
        ...sample.map(({ key: item }) =>
          sample.reduce((sum, other) => {
            return compareKeys(item, other.key) === 0 ? sum + other.weight : sum;
          }, 0),
        ),
      );
      const right = Math.abs(share - 0.5) <= heaviest / total && share >= 0.1 && share <= 0.9;
      if (!right)
        expect.fail(`${share}; ${replayLine('test/unit/cluster/rebalance/splitPolicy.test.ts')}`);
    }
  });
});

describe('range loads', () => {
  const ranges = ['', 'g', 'p'].map((from, id) => ({ id, from: key(from) }));

  test('are estimated from samples of keys, values and requests', () => {
    const keys = ['a1', 'a2', 'a3', 'a4', 'h1', 'h2'].map(key);
    const values = [
      { key: key('a1'), weight: 100 },
      { key: key('h1'), weight: 1000 },
      { key: key('h2'), weight: 3000 },
    ];
    const requests = ['a1', 'a4', 'a4', 'q'].map((name) => ({ key: key(name), weight: 50 }));
    // One key in ten is sampled.
    const loads = estimateLoads(ranges, { keys, values, items: 60 }, requests, 2000);
    expect(loads.map((load) => [load.id, load.bytes, load.requestsPerSecond])).toEqual([
      [0, 40 * 102, 75],
      [1, 20 * 2002, 0],
      [2, 0, 25],
    ]);
    expect(
      loads.map(({ sizeSplitPoint, loadSplitPoint }) => [
        text(sizeSplitPoint),
        text(loadSplitPoint),
      ]),
    ).toEqual([
      ['a3', 'a4'],
      ['h2', ''],
      ['', ''],
    ]);
  });

  test('of several nodes are merged', () => {
    const loadOf = (id: number, bytes: number, requestsPerSecond: number, middle: string) => {
      return {
        id,
        bytes,
        requestsPerSecond,
        sizeSplitPoint: key(middle),
        loadSplitPoint: key(`${middle}!`),
      };
    };
    const nodes = [
      { version: 7, ranges: [loadOf(0, 10, 5, 'b'), loadOf(1, 10, 9, 'h')] },
      { version: 7, ranges: [loadOf(0, 30, 2, 'c'), loadOf(9, 99, 99, 'z')] },
    ];
    const all = nodes.map((node) => parseLoads(JSON.parse(JSON.stringify(encodeLoads(node)))));
    expect(all).toMatchObject(nodes.map(({ version }) => ({ version })));
    const reports = mergeLoads(
      ranges,
      all.filter((item) => item !== undefined),
    );
    const shown = reports.map((item) => [
      item.bytes,
      item.requestsPerSecond,
      text(item.sizeSplitPoint),
    ]);
    expect(shown).toEqual([
      [30, 7, 'c'],
      [10, 9, 'h'],
      [0, 0, ''],
    ]);
    expect(text(reports[0]?.loadSplitPoint)).toBe('b!');
  });

  test('of 1024 ranges fit in one message', () => {
    const middle = new Uint8Array(128).fill(7);
    const loads = Array.from({ length: 1024 }, (_, id) => {
      return {
        id,
        bytes: 2 ** 40 - id,
        requestsPerSecond: 1e6 + id,
        sizeSplitPoint: middle,
        loadSplitPoint: middle,
      };
    });
    const encoded = JSON.stringify(encodeLoads({ version: 1e6, ranges: loads }));
    expect(encoded.length).toBeLessThan(200_000);
    const back = parseLoads(JSON.parse(encoded))?.ranges ?? [];
    expect(back.length).toBe(1024);
    expect(back[0]?.sizeSplitPoint).toEqual(middle);
    expect(back[500]?.sizeSplitPoint).toBeUndefined();
    expect(back[1023]?.loadSplitPoint).toEqual(middle);
  });

  test.each([
    undefined,
    null,
    {},
    { number: -1, ranges: [] },
    { number: 1, ranges: [{}] },
    { number: 1, ranges: [[1, 2]] },
    { number: 1, ranges: [[1, 'x', 3, null, null]] },
  ])('are rejected if malformed: %j', (response) => {
    expect(parseLoads(response)).toBeUndefined();
  });
});
