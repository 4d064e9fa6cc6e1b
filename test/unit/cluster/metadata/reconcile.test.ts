import { describe, expect, test } from 'vitest';
import {
  controllerOf,
  type Liveness,
  reachesMajority,
  reconcile,
} from '../../../../src/cluster/metadata/reconcile.js';
import { applyChange } from '../../../../src/topology/change.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { firstTopology, member } from '../support/clusters.js';

const AFTER_MS = 600_000;
const policy = { replaceAfterMs: AFTER_MS };
const four = firstTopology(['a', 'b', 'c', 'd'].map((id) => member(id)));

/** All members are alive except those in `others`. */
function livenessOf(
  topology: Topology,
  others: Readonly<Record<string, Liveness['state']>>,
): Map<string, Liveness> {
  const entry = (id: string): [string, Liveness] => [
    id,
    { state: others[id] ?? 'alive', sinceMs: 0 },
  ];
  return new Map(topology.target.members.map(({ id }) => entry(id)));
}

function removals(...args: Parameters<typeof reconcile>) {
  return reconcile(...args).filter(({ kind }) => kind !== 'demote');
}

describe('the controller', () => {
  test('is the live member with the lowest id; only it proposes changes', () => {
    const five = firstTopology(['a', 'b', 'c', 'd', 'e'].map((id) => member(id)));
    const liveness = livenessOf(five, { a: 'dead', c: 'left' });
    liveness.set('a', { state: 'dead', sinceMs: AFTER_MS });
    expect(controllerOf(five, liveness)).toBe('b');
    expect(removals('b', five, liveness, AFTER_MS, policy)).toEqual([{ kind: 'remove', id: 'c' }]);
    for (const id of ['a', 'c', 'd']) {
      expect(reconcile(id, five, liveness, AFTER_MS, policy)).toEqual([]);
    }
  });

  test.each(['dead', 'left'] as const)(
    'keeps a %s member until the replacement timeout',
    (state) => {
      const liveness = livenessOf(four, { d: state, c: 'suspect' });
      expect(removals('a', four, liveness, AFTER_MS - 1, policy)).toEqual([]);
      expect(removals('a', four, liveness, AFTER_MS, policy)).toEqual([
        { kind: 'remove', id: 'd' },
      ]);
    },
  );

  test('reaches no majority while it suspects half of the members', () => {
    expect(reachesMajority(four, livenessOf(four, { d: 'suspect' }))).toBe(true);
    expect(reachesMajority(four, livenessOf(four, { c: 'dead', d: 'suspect' }))).toBe(false);
  });

  test('removes no member if too few owners would remain', () => {
    const three = firstTopology(['a', 'b', 'c'].map((id) => member(id)));
    for (const state of ['dead', 'left'] as const) {
      expect(removals('a', three, livenessOf(three, { c: state }), AFTER_MS, policy)).toEqual([]);
    }
  });

  test('does not remove members that it has never seen', () => {
    const liveness = livenessOf(four, {});
    liveness.delete('d');
    expect(removals('a', four, liveness, 10 * AFTER_MS, policy)).toEqual([]);
  });

  test('replaces a lost member with a standby of the same weight', () => {
    const weights = { a: 1, b: 3, c: 1, y: 2, z: 0 };
    const members = Object.entries(weights).map(([id, weight]) => member(id, { weight }));
    const five = firstTopology(members, 1);
    const liveness = livenessOf(five, { b: 'dead', y: 'dead' });
    const actions = removals('a', five, liveness, AFTER_MS, policy);
    expect(actions).toEqual([
      { kind: 'replace', id: 'b', member: member('z', { weight: 3 }) },
      { kind: 'remove', id: 'y' },
    ]);
    const after = actions.reduce(applyChange, five);
    expect(after.target.members.map(({ id, weight }) => [id, weight])).toEqual([
      ['a', 1],
      ['c', 1],
      ['z', 3],
    ]);
  });

  test('does not use a member that is handing over as a standby', () => {
    const liveness = livenessOf(four, { b: 'dead' });
    const leaves = applyChange(four, { kind: 'setWeight', id: 'd', weight: 0 });
    const replaces = (topology: Topology): boolean =>
      removals('a', topology, liveness, AFTER_MS, policy).some(
        (action) => action.kind === 'replace',
      );
    expect(replaces(leaves)).toBe(false);
    expect(replaces(applyChange(leaves, { kind: 'commit', version: leaves.version }))).toBe(true);
  });

  test('proposes nothing without a live majority', () => {
    const single: Topology = { ...firstTopology(four.target.members, 1), strategy: 'chain' };
    const liveness = livenessOf(single, { b: 'dead', c: 'dead' });
    for (const nowMs of [0, AFTER_MS]) {
      expect(reconcile('a', single, liveness, nowMs, policy)).toEqual([]);
    }
  });

  test('demotes down members at once, under every strategy', () => {
    const chain: Topology = { ...four, strategy: 'chain' };
    const demote = { kind: 'demote', ids: ['b'] } as const;
    expect(reconcile('a', chain, livenessOf(chain, { b: 'dead' }), 0, policy)).toEqual([demote]);
    expect(reconcile('a', chain, livenessOf(chain, { b: 'left' }), 0, policy)).toEqual([demote]);
    expect(reconcile('a', four, livenessOf(four, { b: 'dead' }), 0, policy)).toEqual([demote]);
    const afterDemotion = applyChange(chain, demote);
    expect(
      reconcile('a', afterDemotion, livenessOf(afterDemotion, { b: 'dead' }), 0, policy),
    ).toEqual([]);
    const wiped = { ...policy, hasLostState: (id: string) => id === 'b' };
    expect(reconcile('a', four, livenessOf(four, {}), 0, wiped)).toEqual([demote]);
  });

  test('demotes all members that are down in one version', () => {
    const five = firstTopology([...'abcde'].map((id) => member(id)));
    const changes = reconcile('a', five, livenessOf(five, { b: 'dead', e: 'left' }), 0, policy);
    const { version, target } = changes.reduce(applyChange, five);
    expect(version).toBe(five.version + 1);
    expect(target.members.flatMap(({ id, demoted }) => (demoted ? id : []))).toEqual(['b', 'e']);
  });

  test('is not a demoted member, which may still take others for dead', () => {
    const returned = applyChange(four, { kind: 'setDemoted', id: 'a', demoted: true });
    expect(controllerOf(returned, livenessOf(returned, { d: 'dead' }))).toBe('b');
  });

  test('demotes a lost member that cannot be removed', () => {
    const three = firstTopology(['a', 'b', 'c'].map((id) => member(id)));
    const chain: Topology = { ...three, strategy: 'chain' };
    expect(reconcile('a', chain, livenessOf(chain, { c: 'dead' }), AFTER_MS, policy)).toEqual([
      { kind: 'demote', ids: ['c'] },
    ]);
  });
});
