import { describe, expect, test } from 'vitest';
import { SLOTS } from '../../../src/base/slot.js';
import { migrationsBetween, partitionsOf } from '../../../src/topology/migrations.js';
import { loadsOf, ownersOf, placementOf } from '../../../src/topology/placement.js';
import { layout, member } from '../cluster/support/clusters.js';

const key = (text: string): Uint8Array => new TextEncoder().encode(text);
const nodes = ['a', 'b', 'c', 'd'].map((id) => member(id));

/** One for each partition. */
const movesBetween: typeof migrationsBetween = (...layouts) =>
  migrationsBetween(...layouts).flatMap((migration) =>
    partitionsOf(migration).map((partition) => ({ ...migration, partition, count: 1 })),
  );

describe('migrations between layouts', () => {
  test('transfer only newly owned slots, from their previous owners', () => {
    const [before, after] = [layout(nodes.slice(0, 3), 2), layout(nodes, 2)];
    const moves = movesBetween(before, after, 'hash');
    const [from, to] = [placementOf(before, 'hash'), placementOf(after, 'hash')];
    const held = Array.from({ length: SLOTS }, (_, slot) =>
      ownersOf(from, slot).map(({ id }) => id),
    );
    for (const { partition, sources, target } of moves) {
      const slot = partition.kind === 'slot' ? partition.slot : -1;
      expect(held[slot]).toEqual(sources);
      expect(sources).not.toContain(target);
      held[slot]?.push(target);
    }
    held.forEach((ids, slot) => {
      expect(ids).toEqual(expect.arrayContaining(ownersOf(to, slot).map(({ id }) => id)));
    });
    expect(moves.length).toBeLessThanOrEqual(1.3 * (loadsOf(to)[3] as number));
  });

  test('are empty for identical layouts', () => {
    expect(migrationsBetween(layout(nodes, 3), layout(nodes, 3), 'hash')).toEqual([]);
  });

  test('include a remaining owner if it may have missed quorum writes', () => {
    const three = nodes.slice(0, 3);
    expect(migrationsBetween(layout(three, 3), layout(three.slice(0, 2), 3), 'hash')).toEqual([]);
    const moves = movesBetween(layout(three, 3), layout(three.slice(0, 1), 3), 'hash');
    expect(moves.length).toBe(SLOTS);
    expect(moves[0]).toMatchObject({ target: 'a', sources: expect.arrayContaining(['b', 'c']) });
    expect(moves[0]?.sources.length).toBe(2);
  });

  test('cut ranges at the split points of both layouts', () => {
    const ranges = ['', 'g', 'p'].map((from, id) => ({ id, from: key(from) }));
    const before = { ...layout(nodes, 1), ranges };
    const split = [ranges[0], { id: 3, from: key('c') }, ...ranges.slice(1)];
    const after = { ...layout(nodes.slice(0, 2), 1), ranges: split as typeof ranges };
    const moves = movesBetween(before, after, 'range');
    const cuts = ['', 'c', 'g', 'p'];
    expect(moves.length).toBeGreaterThan(0);
    for (const { partition, target } of moves) {
      if (partition.kind !== 'range') throw new Error('expected a range partition');
      const at = cuts.indexOf(new TextDecoder().decode(partition.from));
      expect(at).toBeGreaterThanOrEqual(0);
      expect(partition.to).toEqual(at === 3 ? undefined : key(cuts[at + 1] as string));
      expect(['a', 'b']).toContain(target);
    }
  });
});
