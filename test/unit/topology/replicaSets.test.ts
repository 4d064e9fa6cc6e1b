import { expect, test } from 'vitest';
import { applyChange, type Change } from '../../../src/topology/change.js';
import {
  hasQuorum,
  haveAllWrites,
  mayHaveOnlyCopy,
  mayTakeOver,
  type ReplicaSet,
  replicaSetsOf,
} from '../../../src/topology/replicaSets.js';
import { durableDatabasesOf, type Topology } from '../../../src/topology/topology.js';
import { decodeTopology, encodeTopology } from '../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const demote = (id: string): Change => ({ kind: 'setDemoted', id, demoted: true });
const remove = (id: string): Change => ({ kind: 'remove', id });
const forget = (id: string): Change => ({ kind: 'forget', id });
const admit = (id: string): Change => ({ kind: 'admit', member: member(id) });

/** Each letter is an owner of all keys. The topology passes through its encoding. */
function topologyAfter(owners: string, changes: readonly Change[]): Topology {
  const first = firstTopology(
    [...owners].map((id) => member(id, { durable: 1 })),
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

// The answer of an owner that has lost data is in upper case.
test.each<[string, Change[], string, boolean]>([
  ['abc', [], 'ab', true],
  ['abc', [demote('a'), demote('b')], 'ab', true],
  ['abc', [], 'a', false],
  ['abc', [], 'aB', false],
  ['abc', [], 'aBC', true],
  ['abcde', [], 'abCD', false],
  ['abc', [demote('c'), remove('c')], 'aB', false],
  ['abc', [demote('c'), remove('c'), forget('c')], 'aB', true],
  ['abc', [forget('b'), forget('c'), admit('b'), admit('c')], 'bc', false],
  ['ab', [], 'a', false],
  ['ab', [demote('b')], 'a', true],
  ['ab', [demote('b')], 'A', false],
  ['ab', [demote('b')], 'b', false],
  ['ab', [demote('b'), demote('a')], 'a', false],
])('of %s after %j, the answers %s allow a takeover: %s', (owners, changes, answers, expected) => {
  const hasAnswered = (id: string): boolean => answers.toLowerCase().includes(id);
  const { holders } = setAfter(owners, changes);
  expect(mayTakeOver(holders, hasAnswered, (id) => answers.includes(id))).toBe(expected);
});

test.each<[string, Change[], string, boolean]>([
  ['abc', [], 'ab', true],
  ['abc', [], 'a', false],
  ['abc', [demote('c'), remove('c'), forget('c')], 'a', false],
  ['abc', [forget('b'), forget('c'), admit('b'), admit('c')], 'bc', false],
  ['ab', [], 'b', true],
  ['ab', [demote('b')], 'b', false],
])('of %s after %j, the copies %s have all writes: %s', (owners, changes, complete, expected) => {
  const { holders } = setAfter(owners, changes);
  expect(haveAllWrites(holders, (id) => complete.includes(id))).toBe(expected);
});

test('each takeover hears from an owner of each quorum, for up to seven owners', () => {
  for (let size = 1; size <= 7; size++) {
    const owners = [...'abcdefg'.slice(0, size)];
    const subsets = Array.from({ length: 2 ** size }, (_, mask) => {
      return (id: string): boolean => ((mask >> owners.indexOf(id)) & 1) === 1;
    });
    for (const changes of [[], [demote('a')]]) {
      const set = setAfter(owners.join(''), changes);
      const quorums = subsets.filter((has) => hasQuorum(set, has));
      const answers = subsets.filter((has) => mayTakeOver(set.holders, has, has));
      const meet = (a: (id: string) => boolean) => (b: (id: string) => boolean) =>
        owners.some((id) => a(id) && b(id));
      expect(quorums.every((quorum) => answers.every(meet(quorum)))).toBe(true);
    }
  }
});

test.each<[string, Change[], string, boolean]>([
  ['abc', [demote('a')], 'bc', false],
  ['abc', [demote('a'), demote('b')], 'c', true],
  ['abc', [demote('a'), demote('b')], 'bc', true],
  ['ab', [demote('a')], 'b', false],
  ['ab', [demote('b'), demote('a')], 'b', true],
  ['a', [], '', true],
])('of %s after %j with %s up, a may have the only copy: %s', (owners, changes, up, expected) => {
  const topology = topologyAfter(owners, changes);
  expect(mayHaveOnlyCopy(topology, 'a', (id) => up.includes(id))).toBe(expected);
});

test('forgetting a member twice changes nothing', () => {
  const topology = topologyAfter('abc', [forget('c')]);
  expect(applyChange(topology, forget('c'))).toBe(topology);
});

test.each<[string, Change[], string, boolean]>([
  ['abc', [], 'ab', true],
  ['abc', [], 'a', false],
  ['abc', [demote('b')], 'ab', true],
  ['abc', [demote('b'), demote('c'), remove('b'), remove('c')], 'a', false],
  ['abc', [forget('b'), forget('c')], 'a', true],
  ['abcd', [], 'ab', false],
  ['ab', [], 'a', false],
  ['ab', [demote('b')], 'a', true],
  ['ab', [demote('b'), demote('a')], 'ab', false],
])('of %s after %j, %s are a quorum: %s', (owners, changes, ids, isQuorum) => {
  expect(hasQuorum(setAfter(owners, changes), (id) => ids.includes(id))).toBe(isQuorum);
});

test('the quota of one member makes a database durable, and moves no key', () => {
  const topology = topologyAfter('abc', [{ kind: 'admit', member: member('b', { durable: 4 }) }]);
  expect(durableDatabasesOf(topology)).toBe(5);
  expect(topology.previous).toBeUndefined();
});

test('a master that withdraws its promise voids the restoration', () => {
  const restore: Change = { kind: 'setDemoted', id: 'b', demoted: false, version: 2 };
  const set = setAfter('ab', [demote('b'), { kind: 'advance', version: 2 }, restore]);
  expect(set.holders.inSync).toEqual(['a']);
});
