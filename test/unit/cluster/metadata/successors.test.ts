import { expect, test } from 'vitest';
import type { Liveness } from '../../../../src/cluster/metadata/reconcile.js';
import { Successors } from '../../../../src/cluster/metadata/successors.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import type { Member } from '../../../../src/topology/topology.js';
import { firstTopology, member } from '../support/clusters.js';

const WINDOW_MS = 600_000;

/**
 * Plays events a second apart and returns the ids that were removed. `+x`: x joins; `-x`: it
 * leaves in order; `!x`: it dies; `~x`: it is decommissioned; `wait`: the window passes.
 */
function removedAfter(
  ids: string,
  events: string,
  replicas = 3,
  values: Partial<Member> = {},
): string {
  const successors = new Successors(WINDOW_MS);
  let topology = firstTopology(
    [...ids].map((id) => member(id, values)),
    replicas,
  );
  const liveness = new Map<string, Liveness>();
  let [nowMs, removed] = [0, ''];
  const apply = (change: Change): void => {
    const moving = applyChange(topology, change);
    topology = applyChange(moving, { kind: 'commit', version: moving.version });
    successors.onTopology(topology, nowMs);
  };
  successors.onTopology(topology, nowMs);
  for (const id of ids) liveness.set(id, { state: 'alive', sinceMs: 0 });
  for (const event of events.split(' ')) {
    nowMs += event === 'wait' ? WINDOW_MS : 1_000;
    const [kind, id = ''] = event;
    const state = kind === '+' ? 'alive' : kind === '-' ? 'left' : 'dead';
    if (event !== 'wait') liveness.set(id, { state, sinceMs: nowMs });
    if (kind === '+') apply({ kind: 'admit', member: member(id) });
    if (kind === '~') apply({ kind: 'remove', id });
    for (const change of successors.removals(liveness, nowMs)) {
      if (change.kind === 'remove') removed += change.id;
      apply(change);
    }
  }
  return removed;
}

test.each([
  ['a restart', 'abcde', '-a', ''],
  ['a restart after a scale-out', 'abc', '+d +e -a', ''],
  ['a restart after a node has come, gone and come again', 'abc', '+d ~d +d -a', ''],
  ['a restart after a node has come and gone, and another has come', 'abc', '+d ~d +e -a', ''],
  ['a restart after a scale-out and a scale-in', 'abc', '+d +e ~d -a', ''],
  ['a replacement', 'abc', '-a +d', 'a'],
  ['a restart after a replacement', 'abcde', '-a +f -b', 'a'],
  ['a join while a member is dead', 'abc', '!a +d', ''],
  ['one join for two members that left', 'abcde', '-a -b +f -c', 'a'],
  ['a rollout that starts each successor first', 'abc', '+d -a +e -b +f -c', 'abc'],
  ['a rollout that stops each member first', 'abc', '-a +d -b +e -c +f', 'abc'],
  ['a restart long after an unfinished rollout', 'abc', '+d -a +e wait -b', 'a'],
])('%s: %s, %s removes "%s"', (_, ids, events, expected) => {
  expect(removedAfter(ids, events)).toBe(expected);
});

test('keeps a member that has the only copy of its keys', () => {
  expect(removedAfter('abc', '-a +d', 1)).toBe('');
});

test('keeps the members that may have the only copy of a durable write', () => {
  expect(removedAfter('abcde', '-a -b +f', 3, { durable: 1 })).toBe('');
  expect(removedAfter('abcde', '-a +f', 3, { durable: 1 })).toBe('a');
});

test('a new node counts its own join, because it may be the only one left that has seen it', () => {
  const successors = new Successors(WINDOW_MS);
  let topology = firstTopology([member('a'), member('b')], 2);
  const apply = (change: Change): void => {
    topology = applyChange(topology, change);
    successors.onTopology(topology, 0);
  };
  apply({ kind: 'admit', member: member('c') });
  apply({ kind: 'commit', version: topology.version });
  apply({ kind: 'admit', member: member('d') });
  apply({ kind: 'remove', id: 'a' });
  apply({ kind: 'commit', version: topology.version });
  const liveness = new Map<string, Liveness>([
    ['b', { state: 'left', sinceMs: 1_000 }],
    ['c', { state: 'alive', sinceMs: 0 }],
    ['d', { state: 'alive', sinceMs: 0 }],
  ]);
  expect(successors.removals(liveness, 1_000)).toEqual([{ kind: 'remove', id: 'b' }]);
});
