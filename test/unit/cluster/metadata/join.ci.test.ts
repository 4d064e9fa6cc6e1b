import { describe, expect, test } from 'vitest';
import type { Host } from '../../../sim/host.js';
import { addressOf } from '../../../sim/memberNode.js';
import { clusterSeenBy, type MetadataNode, startMetadataNode } from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';

/** Advances time in small steps and lets pending promises settle after each. */
async function advance(world: World, ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 50) {
    world.run(50);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

async function addNode(world: World, by: MetadataNode, host: Host): Promise<string | undefined> {
  const response = by.joinService.addNode(addressOf(host));
  await advance(world, 4_000);
  return response;
}

test('a new node at the address of a dead member can be added', async () => {
  for (const seed of [1, 2, 3, 4, 5]) {
    const { world, hosts, nodes } = await setUp(seed);
    expect(await addNode(world, nodes[0], hosts[2])).toBe('');
    hosts[2].crash(false);
    hosts[3].crash(true);
    hosts[3].address = hosts[2].address;
    nodes[3] = startMetadataNode(hosts[3]);
    await advance(world, 10_000);
    expect(await addNode(world, nodes[0], hosts[3])).toBe('');
    await advance(world, 10_000);
    const seen = new Set([nodes[0], nodes[1], nodes[3]].map(clusterSeenBy));
    expect([...seen], `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3 n4$/)]);
  }
});

/** A cluster of two nodes, of which the second has the casting vote, and two one-node clusters. */
async function setUp(seed: number) {
  const world = new World(seed);
  const hosts = [1, 2, 3, 4].map(() => world.addHost()) as [Host, Host, Host, Host];
  const nodes = hosts.map((host) => startMetadataNode(host)) as [
    MetadataNode,
    MetadataNode,
    MetadataNode,
    MetadataNode,
  ];
  world.run(3_000);
  expect(await addNode(world, nodes[1], hosts[0])).toBe('');
  expect(clusterSeenBy(nodes[0])).toMatch(/ n1 n2$/);
  return { world, hosts, nodes };
}

describe('nodes added while the cluster has no majority', () => {
  test('wait for the cluster and do not join each other', async () => {
    for (const seed of [1, 2, 3, 4, 5]) {
      const { world, hosts, nodes } = await setUp(seed);
      hosts[1].crash(false);
      await advance(world, 1_000);
      expect(await addNode(world, nodes[0], hosts[2])).toBe('');
      expect(await addNode(world, nodes[0], hosts[3])).toBe('');
      // The join targets survive a restart.
      hosts[3].crash(false);
      nodes[3] = startMetadataNode(hosts[3]);
      await advance(world, 5_000);
      expect(nodes[3].controller.waitReason).toMatch(/^waiting for the cluster of .* to admit/);
      nodes[1] = startMetadataNode(hosts[1]);
      await advance(world, 30_000);
      const seen = new Set(nodes.map(clusterSeenBy));
      expect([...seen], `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3 n4$/)]);
    }
  });

  test('find the cluster after its addresses change', async () => {
    const { world, hosts, nodes } = await setUp(7);
    hosts[1].crash(false);
    await advance(world, 1_000);
    expect(await addNode(world, nodes[0], hosts[2])).toBe('');
    hosts[0].crash(false);
    hosts[0].address = '10.1.0.1';
    hosts[1].address = '10.1.0.2';
    const join = hosts.slice(0, 3).map(addressOf);
    for (const at of [0, 1]) nodes[at] = startMetadataNode(hosts[at] as Host, { join });
    await advance(world, 30_000);
    expect(clusterSeenBy(nodes[2])).toMatch(/ n1 n2 n3$/);
  });

  test('can be added while they are joining through their seed list', async () => {
    const { world, hosts, nodes } = await setUp(8);
    hosts[1].crash(false);
    hosts[2].crash(false);
    await advance(world, 1_000);
    nodes[2] = startMetadataNode(hosts[2], { join: [hosts[0], hosts[1]].map(addressOf) });
    await advance(world, 10_000);
    expect(await addNode(world, nodes[0], hosts[2])).toBe('');
  });

  test('decline to join another cluster in the meantime', async () => {
    const { world, hosts, nodes } = await setUp(6);
    hosts[1].crash(false);
    await advance(world, 1_000);
    expect(await addNode(world, nodes[0], hosts[2])).toBe('');
    expect(await addNode(world, nodes[3], hosts[2])).toMatch(/already joining another cluster/);
    expect(nodes[3].gossip.members()).toHaveLength(1);
    expect(await addNode(world, nodes[0], hosts[2])).toBe('');
  });
});
