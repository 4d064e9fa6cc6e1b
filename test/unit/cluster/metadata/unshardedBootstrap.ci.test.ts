/** The unsharded databases of a new cluster, with gossip and consensus in virtual time. */
import { expect, test } from 'vitest';
import { ALL_DATABASES } from '../../../../src/base/databases.js';
import { addressOf } from '../../../sim/memberNode.js';
import { type MetadataNode, startMetadataNode } from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';

const SETTLE_MS = 20_000;

function newWorld() {
  const world = new World(1);
  const nodes = new Map<string, MetadataNode>();
  for (const id of 'abcd') world.addHost(id);
  /** `ids` and `seeds` have a letter for each node. */
  const start = (ids: string, seeds: string, unsharded?: number, options = {}): void => {
    const join = [...seeds].map((seed) => addressOf(world.host(seed)));
    for (const id of ids) {
      const host = world.host(id);
      host.crash(false);
      nodes.set(id, startMetadataNode(host, { join, unsharded, ...options }));
    }
    world.run(SETTLE_MS);
  };
  const members = () => nodes.get('a')?.view.topology?.target.members.map(({ id }) => id) ?? [];
  return { nodes, start, members: () => members().join('') };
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
  [0b101, 0],
  [0, 0b10],
])('a node adopts the mask %i of its cluster, and not its own %i', (agreed, own) => {
  const { nodes, start, members } = newWorld();
  start('abc', 'abc', agreed);
  start('d', 'abc', own);
  expect([members(), nodes.get('d')?.view.unsharded]).toEqual(['abcd', agreed]);
});

const PLAIN = { respPorts: { plainRespPort: 6379 } };
const BOTH = { respPorts: { plainRespPort: 6379, respPort: 6380 } };

test.each([
  ['no Redis port', {}, {}, 0],
  ['the plain port', PLAIN, PLAIN, ALL_DATABASES],
  ['the plain port on one of them', {}, PLAIN, ALL_DATABASES],
  ['the cluster port on one of them', PLAIN, BOTH, 0],
])('nodes with %s agree on the default', (_, first, last, mask) => {
  const { nodes, start, members } = newWorld();
  start('ab', 'abc', undefined, { ...first, isDurable: true });
  start('c', 'abc', undefined, last);
  expect([members(), nodes.get('a')?.view.unsharded]).toEqual(['abc', mask]);
});

test.each([{}, { expect: 4 }])('with more nodes than copies, the operator chooses: %o', (more) => {
  const { nodes, start, members } = newWorld();
  start('abcd', 'abcd', undefined, { ...PLAIN, ...more });
  expect(members()).toBe('');
  expect(nodes.get('a')?.controller.waitReason).toMatch(/nodes \(4\) .* --unsharded-databases/);
  start('abcd', 'abcd', 0, { ...PLAIN, ...more });
  expect([members(), nodes.get('a')?.view.unsharded]).toEqual(['abcd', 0]);
});

test('an existing cluster stays sharded when its nodes get the plain port', () => {
  const { nodes, start, members } = newWorld();
  start('abcd', 'abcd');
  start('abcd', 'abcd', undefined, PLAIN);
  expect([members(), nodes.get('a')?.view.unsharded]).toEqual(['abcd', 0]);
});
