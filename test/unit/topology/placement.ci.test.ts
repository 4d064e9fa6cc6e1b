import { beforeAll, describe, expect, test } from 'vitest';
import { maskOf } from '../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../src/base/random.js';
import { SLOTS, slotOfDatabase } from '../../../src/base/slot.js';
import { loadsOf, ownersOf, type Placement, placementOf } from '../../../src/topology/placement.js';
import type { Member } from '../../../src/topology/topology.js';
import { equalNodes, layout, member, mixedNodes } from '../cluster/support/clusters.js';

/** Fixed, because about one random cluster in a few hundred exceeds the limits by chance. */
const SEED = Number(process.env.RING_SEED ?? 1);

beforeAll(() => {
  console.info(`RING_SEED=${SEED}`);
});

const slotsOf = (members: readonly Member[], replicas: number): Placement =>
  placementOf(layout(members, replicas), 'hash');

/** Counts the slot replicas in `after` that are on a new node. */
function movedBetween(before: Placement, after: Placement): number {
  let moved = 0;
  for (let slot = 0; slot < SLOTS; slot++) {
    const oldOwners = new Set(ownersOf(before, slot).map(({ id }) => id));
    moved += ownersOf(after, slot).filter(({ id }) => !oldOwners.has(id)).length;
  }
  return moved;
}

function loadOf(placement: Placement, id: string): number {
  const at = placement.members.findIndex((candidate) => candidate.id === id);
  return loadsOf(placement)[at] as number;
}

/** Cluster sizes to test: the extremes and a few random ones. */
function sizes(random: Random): number[] {
  return [3, 4, 5, 50, ...Array.from({ length: 6 }, () => 3 + random.below(48))];
}

test.each([
  [1, 1, 0],
  [4, 3, 0],
  [4, 3, 2],
  [30, 5, 0],
])('equal owners have one representative: %i nodes, %i replicas, %i demoted', (n, r, d) => {
  const members = equalNodes(seededRandom(SEED), n).map((it, at) => ({ ...it, demoted: at < d }));
  const placement = slotsOf(members, r);
  const firsts = new Map<string, number>();
  const expected = Array.from({ length: SLOTS }, (_, slot) => {
    const owners = placement.owners.subarray(slot * r, (slot + 1) * r).join();
    if (!firsts.has(owners)) firsts.set(owners, slot);
    return firsts.get(owners);
  });
  expect(placement.representatives.join()).toBe(expected.join());
});

describe('slot placement', () => {
  test.each([1, 2, 3])('is balanced over equal nodes with %i replicas', (replicas) => {
    const random = seededRandom(SEED + replicas);
    for (const count of sizes(random)) {
      const placement = slotsOf(equalNodes(random, count), replicas);
      const mean = (SLOTS * replicas) / count;
      const hint = `${count} nodes, seed ${SEED}`;
      expect(Math.max(...loadsOf(placement)) / mean, hint).toBeLessThanOrEqual(1.1);
      const firsts = new Uint32Array(count);
      for (let at = 0; at < placement.owners.length; at += replicas) {
        const first = placement.owners[at] as number;
        firsts[first] = (firsts[first] as number) + 1;
      }
      expect(Math.max(...firsts) / (SLOTS / count), hint).toBeLessThanOrEqual(1.1);
    }
  });

  test.each([1, 3])('moves little when a node joins or leaves, %i replicas', (replicas) => {
    const random = seededRandom(SEED + 10 + replicas);
    for (const count of sizes(random)) {
      const nodes = equalNodes(random, count + 1);
      const joiner = nodes[random.below(nodes.length)] as Member;
      const without = slotsOf(
        nodes.filter((node) => node !== joiner),
        replicas,
      );
      const withJoiner = slotsOf(nodes, replicas);
      const share = (SLOTS * replicas) / (count + 1);
      const hint = `${count} nodes and ${joiner.id}, seed ${SEED}`;
      expect(movedBetween(without, withJoiner) / share, hint).toBeLessThanOrEqual(1.3);
      const held = loadOf(withJoiner, joiner.id);
      expect(movedBetween(withJoiner, without) / held, hint).toBeLessThanOrEqual(1.3);
    }
  });

  test('is proportional to weight', () => {
    const nodes = [member('a'), member('b', { weight: 2 }), member('c', { weight: 5 })];
    const placement = slotsOf(nodes, 1);
    for (const { id, weight } of nodes) {
      const share = (SLOTS * weight) / 8;
      expect(loadOf(placement, id)).toBeLessThanOrEqual(Math.ceil(share * 1.09));
      expect(loadOf(placement, id)).toBeGreaterThan(share * 0.7);
    }
  });

  test('moves only the difference when a weight changes', () => {
    const random = seededRandom(SEED + 20);
    const nodes = equalNodes(random, 8).map((node) => ({ ...node, weight: 4 }));
    const heavier = nodes.map((node, at) => (at === 3 ? { ...node, weight: 5 } : node));
    const [before, after] = [slotsOf(nodes, 3), slotsOf(heavier, 3)];
    const gain = SLOTS * 3 * (5 / 33 - 4 / 32);
    expect(movedBetween(before, after) / gain, `seed ${SEED}`).toBeLessThanOrEqual(1.3);
  });

  test('uses distinct nodes and zones, and no standby', () => {
    const random = seededRandom(SEED + 30);
    for (let round = 0; round < 30; round++) {
      const replicas = 1 + random.below(5);
      const nodes = mixedNodes(random, 1 + random.below(20), 1 + random.below(5));
      const weighted = nodes.filter(({ weight }) => weight > 0);
      const zones = new Set(weighted.map(({ zone }) => zone)).size;
      const placement = slotsOf(nodes, replicas);
      for (let slot = 0; slot < SLOTS; slot += 61) {
        const owners = ownersOf(placement, slot);
        const hint = `slot ${slot} in round ${round}, seed ${SEED}`;
        expect(owners.length, hint).toBe(Math.min(replicas, weighted.length));
        expect(new Set(owners).size, hint).toBe(owners.length);
        expect(
          owners.every(({ weight }) => weight > 0),
          hint,
        ).toBe(true);
        const covered = new Set(owners.map(({ zone }) => zone)).size;
        expect(covered, hint).toBe(Math.min(owners.length, zones));
      }
    }
  });

  test('redistributes the share that a small zone cannot hold', () => {
    const lone = member('a', { zone: 'north' });
    const others = ['b', 'c', 'd', 'e', 'f'].map((id) => member(id, { zone: 'south' }));
    const placement = slotsOf([lone, ...others], 2);
    expect(loadOf(placement, 'a')).toBe(SLOTS);
    for (const { id } of others) {
      expect(loadOf(placement, id)).toBeLessThanOrEqual(Math.ceil((SLOTS / 5) * 1.09));
    }
  });

  test('orders demoted members last without changing ownership', () => {
    const nodes = ['a', 'b', 'c', 'd'].map((id) => member(id));
    const without = nodes.map((node) => ({ ...node, demoted: node.id === 'b' }));
    const [before, after] = [slotsOf(nodes, 3), slotsOf(without, 3)];
    expect(movedBetween(before, after)).toBe(0);
    for (let slot = 0; slot < SLOTS; slot++) {
      const ids = ownersOf(after, slot).map(({ id }) => id);
      expect(ids[0]).not.toBe('b');
      const order = ownersOf(before, slot).map(({ id }) => id);
      const others = (all: string[]): string[] => all.filter((id) => id !== 'b');
      expect(others(ids)).toEqual(others(order));
    }
  });

  test('does not depend on addresses or instance ids', () => {
    const nodes = ['a', 'b', 'c', 'd'].map((id) => member(id));
    const moved = nodes.map((node) => ({ ...node, host: 'elsewhere', instanceId: 'f'.repeat(16) }));
    expect(slotsOf(moved, 2).owners).toEqual(slotsOf(nodes, 2).owners);
  });
});

describe('unsharded databases', () => {
  const firstsOf = (placement: Placement, databases: readonly number[]) =>
    databases.map((database) => ownersOf(placement, slotOfDatabase(database))[0]?.id);

  test('have different first owners if the copies allow it, and change no other slot', () => {
    const plain = layout(equalNodes(seededRandom(SEED), 3), 3);
    const before = placementOf(plain, 'hash');
    for (let first = 0; first < 14; first++) {
      const databases = [first, first + 1, 15];
      const after = placementOf({ ...plain, unsharded: maskOf(databases) }, 'hash');
      expect(new Set(firstsOf(after, databases)).size).toBe(3);
      const changed = [...after.owners.keys()].filter((n) => after.owners[n] !== before.owners[n]);
      for (const n of changed) expect(databases.map(slotOfDatabase)).toContain(Math.floor(n / 3));
    }
  });

  test('keep their first owners when that of another is demoted', () => {
    const healthy = {
      ...layout(equalNodes(seededRandom(SEED), 3), 3),
      unsharded: maskOf([0, 1, 2]),
    };
    const [failed, ...others] = firstsOf(placementOf(healthy, 'hash'), [0, 1, 2]);
    const members = healthy.members.map((it) => ({ ...it, demoted: it.id === failed }));
    const [next, ...kept] = firstsOf(placementOf({ ...healthy, members }, 'hash'), [0, 1, 2]);
    expect(kept).toEqual(others);
    expect(others).toContain(next);
  });
});

describe('range placement', () => {
  test('is balanced, and a split moves few other ranges', () => {
    const nodes = ['a', 'b', 'c', 'd', 'e'].map((id) => member(id));
    const ranges = Array.from({ length: 40 }, (_, n) => ({ id: n, from: keyAt(n) }));
    const before = placementOf({ ...layout(nodes, 3), ranges }, 'range');
    const half = { id: 40, from: Uint8Array.of(20, 128) };
    const divided = [...ranges.slice(0, 21), half, ...ranges.slice(21)];
    const after = placementOf({ ...layout(nodes, 3), ranges: divided }, 'range');
    expect(Math.max(...loadsOf(after))).toBeLessThanOrEqual(Math.ceil(((41 * 3) / 5) * 1.09));
    let moved = 0;
    for (const [at, { id }] of ranges.entries()) {
      const now = divided.findIndex((range) => range.id === id);
      const oldOwners = new Set(ownersOf(before, at));
      moved += ownersOf(after, now).filter((owner) => !oldOwners.has(owner)).length;
    }
    expect(moved).toBeLessThanOrEqual(6);
  });
});

/** The first range begins with the empty key. */
function keyAt(n: number): Uint8Array {
  return n === 0 ? new Uint8Array(0) : Uint8Array.of(n);
}
