import { expect, test } from 'vitest';
import { CommitRepair } from '../../../../src/cluster/repair/commitRepair.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { firstTopology, layout, member } from '../support/clusters.js';

/** Each letter of `ids` and `previousIds` is a member. */
function topologyOf(version: number, ids: string, previousIds?: string): Topology {
  const layoutOf = (all: string) =>
    layout(
      [...all].map((id) => member(id)),
      3,
    );
  const previous = previousIds === undefined ? {} : { previous: layoutOf(previousIds) };
  return { ...firstTopology([], 3), version, target: layoutOf(ids), ...previous };
}

/** Returns the peers that `self` repairs from after each step. */
function repairsOf(self: string, ...steps: (Topology | 'repair')[]): string[] {
  const repair = new CommitRepair();
  return steps.map((step) => {
    if (step === 'repair') repair.onPartialRepair();
    if (step === 'repair') return '';
    const peers = step.target.members.map(({ id }) => id).filter((id) => id !== self);
    return repair.onTopology(step, self, peers).join('');
  });
}

const [BEFORE, JOINING, JOINED] = [
  topologyOf(1, 'abc'),
  topologyOf(2, 'abcd', 'abc'),
  topologyOf(3, 'abcd'),
];

test('after a join, only pairs with a new owner repair', () => {
  expect(repairsOf('a', BEFORE, JOINING, JOINED, JOINED)).toEqual(['', '', 'd', '']);
  expect(repairsOf('d', BEFORE, JOINING, JOINED)).toEqual(['', '', 'abc']);
});

test('a repair during the migration is repeated with all peers', () => {
  expect(repairsOf('a', BEFORE, JOINING, 'repair', JOINED).at(-1)).toBe('bcd');
});

test('a node that missed a topology version repairs from all peers', () => {
  expect(repairsOf('a', BEFORE, JOINING, topologyOf(5, 'abcd')).at(-1)).toBe('bcd');
  expect(repairsOf('a', topologyOf(0, 'abc'), JOINING, JOINED).at(-1)).toBe('bcd');
  expect(repairsOf('a', JOINING, JOINED).at(-1)).toBe('bcd');
});

test('all nodes repair after a member was replaced', () => {
  const steps = [BEFORE, topologyOf(2, 'abd', 'abc'), topologyOf(3, 'abd')];
  expect(repairsOf('a', ...steps).at(-1)).toBe('bd');
});
