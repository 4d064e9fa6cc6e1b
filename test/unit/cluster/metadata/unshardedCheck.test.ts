/** Nodes that disagree on the unsharded databases, with gossip and consensus in virtual time. */
import { expect, test } from 'vitest';
import { addressOf } from '../../../sim/memberNode.js';
import { type MetadataNode, startMetadataNode } from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';

const SETTLE_MS = 20_000;

function newWorld() {
  const world = new World(1);
  const [nodes, exits] = [new Map<string, MetadataNode>(), new Map<string, string>()];
  for (const id of 'abcd') world.addHost(id);
  /** `ids` and `seeds` have a letter for each node. */
  const start = (ids: string, seeds: string, unsharded: number, options = {}): void => {
    const join = [...seeds].map((seed) => addressOf(world.host(seed)));
    for (const id of ids) {
      const host = world.host(id);
      const onFailure = (error: Error): void => {
        exits.set(id, error.message);
        host.timers.after(0, () => host.crash(false));
      };
      host.crash(false);
      nodes.set(id, startMetadataNode(host, { join, unsharded, onFailure, ...options }));
    }
    world.run(SETTLE_MS);
  };
  const members = () => nodes.get('a')?.view.topology?.target.members.map(({ id }) => id) ?? [];
  return { nodes, exits, start, members: () => members().join('') };
}

test.each([{}, { expect: 2 }])('seeds that disagree form no cluster: %o', (options) => {
  const { nodes, start, members } = newWorld();
  start('a', 'ab', 0b101, options);
  start('b', 'ab', 0, options);
  expect(members()).toBe('');
  expect(nodes.get('b')?.controller.waitReason).toMatch(/a has .* --unsharded-databases 0,2/);
  start('b', 'ab', 0b101, options);
  expect([members(), nodes.get('b')?.view.unsharded]).toEqual(['ab', 0b101]);
});

test.each([
  [0b101, 0, /^the cluster of [abc] was created with --unsharded-databases 0,2, but .* has no /],
  [0, 0b10, /created with no --unsharded-databases, but the node has --unsharded-databases 1\./],
])('a cluster with the mask %i does not admit a node with %i', (fixed, own, advice) => {
  const { exits, start, members } = newWorld();
  start('abc', 'abc', fixed);
  start('d', 'abc', own);
  expect([members(), ...exits]).toEqual(['abc', ['d', expect.stringMatching(advice)]]);
  start('d', 'abc', fixed);
  expect(members()).toBe('abcd');
});

test('a single node stops before it dissolves its cluster for one that disagrees', () => {
  const { nodes, exits, start, members } = newWorld();
  start('abc', 'abc', 0b1);
  start('d', '', 0);
  start('d', 'abc', 0);
  expect([members(), ...exits.keys()]).toEqual(['abc', 'd']);
  const { topology, isDissolved } = nodes.get('d')?.controller.metadata ?? {};
  expect([topology?.target.members.length, isDissolved]).toEqual([1, false]);
});
