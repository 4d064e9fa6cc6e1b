import { describe, expect, test } from 'vitest';
import { decodeFence, encodeFence } from '../../../src/cluster/replication/epochFence.js';
import { applyChange } from '../../../src/topology/change.js';
import { NORMAL_STATE } from '../../../src/topology/masters.js';
import { ownersFor } from '../../../src/topology/roles.js';
import type { Strategy, Topology } from '../../../src/topology/topology.js';
import { ClusterView } from '../../../src/topology/view.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const ids = (members: readonly { id: string }[]): string => members.map(({ id }) => id).join('');
const [a, b, c] = ['a', 'b', 'c'].map((id) => member(id)) as [
  ReturnType<typeof member>,
  ReturnType<typeof member>,
  ReturnType<typeof member>,
];
const KEY = Buffer.from('key');

function topologyWith(strategy: Strategy): Topology {
  return { ...firstTopology([a, b, c], 3), strategy };
}

/** The view of the primary of `KEY`. */
function primaryView(strategy: Strategy): { view: ClusterView; topology: Topology } {
  const topology = topologyWith(strategy);
  const view = new ClusterView();
  view.setTopology(topology);
  view.identify(view.candidatesFor('write', KEY)[0]?.id ?? '');
  return { view, topology };
}

const setDemoted = (id: string, demoted: boolean) => ({ kind: 'setDemoted', id, demoted }) as const;

describe('replica roles', () => {
  test.each([
    ['multi-master', 'abc', 'abc'],
    ['primary-replica', 'a', 'abc'],
    ['chain', 'a', 'c'],
  ] as const)('under %s, %s write and %s read', (strategy, writers, readers) => {
    expect(ids(ownersFor('write', strategy, [a, b, c]))).toBe(writers);
    expect(ids(ownersFor('read', strategy, [a, b, c]))).toBe(readers);
  });

  test('exclude demoted owners', () => {
    const demotedMember = { ...c, demoted: true };
    expect(ids(ownersFor('read', 'primary-replica', [a, b, demotedMember]))).toBe('ab');
    expect(ids(ownersFor('read', 'chain', [a, b, demotedMember]))).toBe('b');
    expect(ownersFor('write', 'chain', [demotedMember])).toEqual([]);
    expect(ids(ownersFor('read', 'multi-master', [a, b, demotedMember]))).toBe('abc');
  });

  test('start on confirmation and survive unrelated topology changes', () => {
    const { view, topology } = primaryView('primary-replica');
    expect(view.canServe('write', KEY)).toBe(false);
    view.confirm();
    expect(view.canServe('write', KEY)).toBe(true);
    const [other = ''] = ['a', 'b', 'c'].filter((id) => id !== view.self);
    view.setTopology(applyChange(topology, setDemoted(other, true)));
    expect([view.hasConfirmedRoles, view.canServe('write', KEY)]).toEqual([false, true]);
  });

  test('need a new confirmation after being lost and regained', () => {
    const { view, topology } = primaryView('chain');
    view.confirm();
    const second = applyChange(topology, setDemoted(view.self, true));
    view.setTopology(second);
    expect([view.isDemoted, view.canServe('write', KEY)]).toEqual([true, false]);
    view.setTopology(applyChange(second, setDemoted(view.self, false)));
    expect([view.isDemoted, view.canServe('write', KEY)]).toEqual([false, false]);
    expect(view.canServe('write', KEY)).toBe(false);
    view.confirm();
    expect(view.canServe('write', KEY)).toBe(true);
  });

  test('exclude writes on a primary that is stepping down', () => {
    const { view } = primaryView('primary-replica');
    view.confirm();
    expect(view.canServe('write', KEY)).toBe(true);
    view.setMasterState({ ...NORMAL_STATE, isSteppingDown: true }, 1);
    expect([view.canServe('write', KEY), view.canServe('read', KEY)]).toEqual([false, true]);
  });

  test('stay with the previous owners until the commit starts a new epoch', () => {
    const topology = topologyWith('primary-replica');
    const moving = applyChange(topology, { kind: 'admit', member: member('d') });
    const view = new ClusterView();
    view.setTopology(moving);
    const before = new ClusterView();
    before.setTopology(topology);
    for (let n = 0; n < 100; n++) {
      const key = Buffer.from(`key ${n}`);
      expect(view.candidatesFor('write', key)).toEqual(before.candidatesFor('write', key));
    }
    expect(applyChange(moving, { kind: 'commit', version: 2 })).toMatchObject({
      version: 3,
      epoch: 3,
    });
  });

  test('are revoked from a leaving member by demotion', () => {
    const leaving = applyChange(topologyWith('chain'), { kind: 'remove', id: 'c' });
    const after = applyChange(leaving, setDemoted('c', true));
    expect(after).toMatchObject({ version: 3, epoch: 3, target: leaving.target });
    expect(after.previous?.members.find(({ id }) => id === 'c')?.demoted).toBe(true);
    expect(applyChange(after, setDemoted('c', true))).toBe(after);
  });
});

describe('an epoch fence', () => {
  test('carries its epoch', () => {
    const fence = encodeFence(7, 'node-1', 12);
    const frame = Buffer.concat([fence, Buffer.from('rest')]);
    expect(decodeFence(frame)).toEqual({ id: 7, epoch: 12, end: fence.length });
    expect(decodeFence(frame.subarray(0, 10))).toBeUndefined();
    expect(decodeFence(Buffer.alloc(40))).toBeUndefined();
  });
});
