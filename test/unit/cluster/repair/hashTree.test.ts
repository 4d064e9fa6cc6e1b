import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { slotOf } from '../../../../src/base/slot.js';
import {
  countKeys,
  diffDigests,
  GROUP_SLOTS,
  HashTree,
  SLOT_LEAVES,
} from '../../../../src/cluster/repair/hashTree.js';
import {
  decodeRepairRequest,
  decodeRepairResponse,
  encodeRepairRequest,
  encodeRepairResponse,
  type RepairRequest,
} from '../../../../src/cluster/repair/repairMessage.js';

const keyOf = (n: number): Uint8Array => new TextEncoder().encode(`key:${n}`);

function add(tree: HashTree, n: number, version: number): void {
  const key = keyOf(n);
  tree.add(slotOf(key), key, 0, key.length, version, 7);
}

/** Descends both trees and returns the leaves in which `theirs` differs. */
function leavesOf(mine: HashTree, theirs: HashTree): number[] {
  const groups = diffDigests(mine.children('groups', 0), theirs.children('groups', 0));
  const slots = groups.flatMap((group) =>
    diffDigests(mine.children('slots', group), theirs.children('slots', group)).map(
      (at) => group * GROUP_SLOTS + at,
    ),
  );
  return slots.flatMap((slot) =>
    diffDigests(mine.children('leaves', slot), theirs.children('leaves', slot)).map(
      (at) => slot * SLOT_LEAVES + at,
    ),
  );
}

const leafOf = (tree: HashTree, n: number): number => {
  const key = keyOf(n);
  return tree.leafOf(slotOf(key), key, 0, key.length);
};

describe('HashTree', () => {
  const numbers = Array.from({ length: 5000 }, (_, n) => n);

  test('ignores insertion order and finds every differing leaf', () => {
    const random = seededRandom(11);
    const [mine, theirs] = [new HashTree(99), new HashTree(99)];
    for (const n of numbers) add(mine, n, 1);
    const changed = [3, 77, 400, 4999];
    const shuffled = [...numbers].sort(() => random.fraction() - 0.5);
    for (const n of shuffled) add(theirs, n, 1);
    expect(leavesOf(mine, theirs)).toEqual([]);
    const other = new HashTree(99);
    for (const n of shuffled) add(other, n, changed.includes(n) ? 2 : 1);
    const leaves = [...new Set(changed.map((n) => leafOf(mine, n)))].sort((a, b) => a - b);
    expect(leavesOf(mine, other)).toEqual(leaves);
  });

  test('finds keys that only the peer has, not those that are only local', () => {
    const [mine, theirs] = [new HashTree(5), new HashTree(5)];
    for (const n of numbers) if (n !== 10) add(mine, n, 1);
    for (const n of numbers) if (n !== 20) add(theirs, n, 1);
    const others = numbers.filter((n) => n !== 20 && leafOf(mine, n) === leafOf(mine, 20));
    const expected = new Set([leafOf(mine, 10), ...(others.length > 0 ? [leafOf(mine, 20)] : [])]);
    expect(new Set(leavesOf(mine, theirs))).toEqual(expected);
  });

  test('counts keys and distinguishes swapped version halves', () => {
    const [mine, theirs] = [new HashTree(1), new HashTree(1)];
    const key = keyOf(1);
    mine.add(slotOf(key), key, 0, key.length, 1, 2);
    theirs.add(slotOf(key), key, 0, key.length, 2, 1);
    expect(leavesOf(mine, theirs)).toEqual([leafOf(mine, 1)]);
    const groups = theirs.children('groups', 0);
    expect(countKeys(groups, diffDigests(mine.children('groups', 0), groups))).toBe(1);
  });

  test('has different digests under a different seed', () => {
    const [mine, theirs] = [new HashTree(1), new HashTree(2)];
    for (const tree of [mine, theirs]) for (const n of numbers) add(tree, n, 1);
    const groups = diffDigests(mine.children('groups', 0), theirs.children('groups', 0));
    expect(groups.length).toBe(128);
  });
});

describe('repair messages', () => {
  const requests: RepairRequest[] = [
    { kind: 'begin', cluster: '0123456789abcdef', topologyVersion: 7, seed: 0xfedcba98 },
    { kind: 'digests', treeId: 3, depth: 'leaves', parents: [0, 16_383] },
    { kind: 'list', treeId: 3, leaves: [1, 262_143] },
    { kind: 'page', treeId: 3, from: 1000 },
    { kind: 'repair' },
  ];

  test('round-trip, and malformed ones are rejected', () => {
    for (const request of requests) {
      const bytes = encodeRepairRequest(request);
      expect(decodeRepairRequest(bytes)).toEqual(request);
      for (let end = 0; end < bytes.length; end++) {
        expect(decodeRepairRequest(bytes.subarray(0, end))).toBeUndefined();
      }
      expect(decodeRepairRequest(Uint8Array.of(...bytes, 0))).toBeUndefined();
    }
    expect(decodeRepairRequest(Uint8Array.of(9))).toBeUndefined();
    expect(decodeRepairResponse(Uint8Array.of(4))).toBeUndefined();
    expect(decodeRepairResponse(undefined)).toBeUndefined();
    const body = Uint8Array.of(1, 2);
    expect(decodeRepairResponse(encodeRepairResponse('tooMany', body))).toEqual({
      kind: 'tooMany',
      body,
    });
  });
});
