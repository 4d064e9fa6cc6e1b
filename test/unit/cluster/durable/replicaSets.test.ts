import { expect, test } from 'vitest';
import {
  hasQuorum,
  type ReplicaSet,
  replicaSetsOf,
} from '../../../../src/cluster/durable/replicaSets.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import { durableDatabasesOf, type Topology } from '../../../../src/topology/topology.js';
import { decodeTopology, encodeTopology } from '../../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../support/clusters.js';

const demote = (id: string): Change => ({ kind: 'setDemoted', id, demoted: true });
const remove = (id: string): Change => ({ kind: 'remove', id });
const wipe = (id: string): Change => ({
  kind: 'admit',
  member: member(id, { instanceId: 'f'.repeat(16) }),
});

/** Each letter is an owner of all keys. The topology passes through its encoding. */
function topologyAfter(owners: string, changes: readonly Change[]): Topology {
  const first = firstTopology(
    [...owners].map((id) => member(id)),
    owners.length,
  );
  const unsharded: Topology = { ...first, target: { ...first.target, unsharded: 1 } };
  return decodeTopology(encodeTopology(changes.reduce(applyChange, unsharded)));
}

function setAfter(owners: string, changes: readonly Change[]): ReplicaSet {
  const sets = [...replicaSetsOf(topologyAfter(owners, changes), 1).values()];
  expect(sets).toHaveLength(1);
  return sets[0] as ReplicaSet;
}

test.each<[string, string, Change[], string]>([
  ['the in-sync owners', 'abc', [demote('a')], 'bc'],
  ['filled up to a majority', 'abc', [demote('b'), demote('a')], 'ac'],
  ['the last of two', 'ab', [demote('b'), demote('a')], 'a'],
  ['not a removed owner, nor an earlier one', 'abc', [demote('b'), demote('a'), remove('a')], 'c'],
  ['not an empty owner, nor an earlier one', 'abc', [demote('b'), wipe('a')], 'c'],
  ['an outdated owner if the last is empty', 'ab', [demote('b'), wipe('a')], 'b'],
  ['an empty owner if all are', 'ab', [wipe('b'), wipe('a')], 'a'],
])('the sources are %s', (_, owners, changes, sources) => {
  expect(setAfter(owners, changes).sources.toSorted().join('')).toBe(sources);
});

test.each<[string, Change[], string, boolean]>([
  ['abc', [], 'ab', true],
  ['abc', [], 'a', false],
  ['abc', [demote('b')], 'ab', false],
  ['abc', [demote('b'), demote('c'), remove('b'), remove('c')], 'a', true],
  ['abcd', [], 'ab', false],
  ['ab', [], 'a', false],
  ['ab', [demote('b')], 'a', true],
  ['ab', [demote('b'), demote('a')], 'ab', false],
])('of %s after %j, %s are a quorum: %s', (owners, changes, ids, isQuorum) => {
  expect(hasQuorum(setAfter(owners, changes), (id) => ids.includes(id))).toBe(isQuorum);
});

test('the quota of one member makes a database durable, and moves no key', () => {
  const topology = topologyAfter('abc', [{ kind: 'admit', member: member('b', { durable: 4 }) }]);
  expect(durableDatabasesOf(topology)).toBe(4);
  expect(topology.previous).toBeUndefined();
});

test('a master that withdraws its promise voids the restoration', () => {
  const restore: Change = { kind: 'setDemoted', id: 'b', demoted: false, version: 2 };
  const set = setAfter('ab', [demote('b'), { kind: 'advance', version: 2 }, restore]);
  expect(set.sources).toEqual(['a']);
});
