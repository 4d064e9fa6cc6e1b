import { describe, expect, test } from 'vitest';
import { applyChange } from '../../../src/topology/change.js';
import { NORMAL_STATE } from '../../../src/topology/masters.js';
import { ownersOf, placementOf } from '../../../src/topology/placement.js';
import { ClusterView } from '../../../src/topology/view.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const three = firstTopology(
  ['a', 'b', 'c'].map((id) => member(id)),
  2,
);
const keyOf = (text: string): Uint8Array => new TextEncoder().encode(text);
const keys = Array.from({ length: 200 }, (_, n) => keyOf(`key-${n}`));
const ids = (members: readonly { id: string }[]): string[] => members.map(({ id }) => id);

describe('ClusterView', () => {
  test.each(['confirmed', 'stalled'])('a failover ends when the view is settled and %s', (how) => {
    const view = new ClusterView();
    view.identify('b');
    view.setTopology(three);
    view.confirm();
    view.settle();
    const own = keys.filter((key) => view.masterOf(key)?.id === 'a');
    const lost = (): Uint8Array[] => keys.filter((key) => view.hasLostMaster(key));
    view.setDown(['a']);
    view.setTopology(applyChange(three, { kind: 'setDemoted', id: 'a', demoted: true }));
    view.settle();
    expect(lost()).toEqual(own);
    if (how === 'confirmed') view.confirm();
    else view.setMasterState({ ...NORMAL_STATE, isStalled: true }, 1);
    view.settle();
    expect(lost()).toEqual([]);
  });

  test('has no owners without a topology', () => {
    const view = new ClusterView();
    expect(view.groupsOf(keyOf('k'))).toEqual([]);
    expect(view.route(keyOf('k'))).toEqual([]);
    expect([view.selfIndex, view.partitionOf(keyOf('k'))]).toEqual([-1, 0]);
  });

  test('a node that has left a cluster of two is not alone, or it would serve its old keys', () => {
    const hasPeers = (self: string): boolean => {
      const view = new ClusterView();
      view.identify(self);
      view.setTopology(firstTopology([member('a')], 2));
      return view.hasPeers;
    };
    expect(['a', 'b', ''].map(hasPeers)).toEqual([false, true, false]);
  });

  test('returns the owners from the placement', () => {
    const view = new ClusterView();
    view.identify('b');
    view.setTopology(three);
    const placement = placementOf(three.target, 'hash');
    expect([view.self, view.selfIndex]).toEqual(['b', 1]);
    for (const key of keys) {
      const owners = ownersOf(placement, view.partitionOf(key));
      expect(view.groupsOf(key)).toEqual([owners]);
      expect(view.groupsOfSlot(view.partitionOf(key))).toEqual([owners]);
      expect(view.route(key)).toEqual(owners);
    }
  });

  test('returns two groups during a migration, previous owners first', () => {
    const view = new ClusterView();
    view.identify('d');
    const four = applyChange(three, { kind: 'admit', member: member('d') });
    view.setTopology(four);
    expect(view.selfIndex).toBe(3);
    const moved = keys.filter((key) => ids(view.groupsOf(key)[1] ?? []).includes('d'));
    expect(moved.length).toBeGreaterThan(50);
    for (const key of moved) {
      const [before = [], after = []] = view.groupsOf(key);
      const route = ids(view.route(key));
      expect(route.slice(0, 2)).toEqual(ids(before));
      expect(new Set(route)).toEqual(new Set([...ids(before), ...ids(after)]));
      // This node is still receiving the data.
      expect(view.holds(key)).toBe(false);
    }
    view.setTopology(applyChange(four, { kind: 'commit', version: 2 }));
    expect(view.previousPlacement).toBeUndefined();
    for (const key of keys) expect(view.groupsOf(key).length).toBe(1);
    for (const key of moved) expect(view.holds(key)).toBe(true);
  });

  test('counts only target members when detecting a minority partition', () => {
    const view = new ClusterView();
    view.identify('a');
    const five = firstTopology(['a', 'b', 'c', 'd', 'e'].map((id) => member(id)));
    const gone = ['d', 'e'].map((id) => ({ kind: 'remove', id }) as const);
    view.setTopology(gone.reduce(applyChange, five));
    view.setDown(['c', 'd', 'e']);
    expect(view.isInMinority).toBe(false);
    view.setDown(['b', 'c']);
    expect(view.isInMinority).toBe(true);
    view.setTopology(five);
    expect(view.isInMinority).toBe(false);
  });

  test('routes to down members last and notifies listeners', () => {
    const view = new ClusterView();
    let [topologies, changes] = [0, 0];
    const stop = view.onTopology(() => topologies++);
    view.onLiveness(() => changes++);
    view.setTopology(three);
    view.setDown(['a']);
    view.setDown(['a']);
    expect([topologies, changes]).toEqual([1, 1]);
    for (const key of keys) {
      const [owners = []] = view.groupsOf(key);
      const route = ids(view.route(key));
      expect(route.length).toBe(2);
      if (ids(owners).includes('a')) expect(route[1]).toBe('a');
    }
    stop();
    view.setTopology(three);
    view.setDown([]);
    expect([topologies, changes]).toEqual([1, 2]);
  });
});
