import { describe, expect, test } from 'vitest';
import type { Host } from '../../../sim/host.js';
import { addressOf } from '../../../sim/memberNode.js';
import { clusterSeenBy, type SeatedNode, startSeated } from '../../../sim/seatedNode.js';
import { World } from '../../../sim/world.js';

/** Lets time pass in small steps, after each of which what waits for answers goes on. */
async function pass(world: World, ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 50) {
    world.run(50);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

async function invited(world: World, by: SeatedNode, host: Host): Promise<string | undefined> {
  const response = by.invitations.send(addressOf(host));
  await pass(world, 4_000);
  return response;
}

test('a node at the address of a member that is gone can be invited', async () => {
  for (const seed of [1, 2, 3, 4, 5]) {
    const { world, hosts, nodes } = await town(seed);
    expect(await invited(world, nodes[0], hosts[2])).toBe('');
    hosts[2].crash(false);
    hosts[3].crash(true);
    hosts[3].address = hosts[2].address;
    nodes[3] = startSeated(hosts[3]);
    await pass(world, 10_000);
    expect(await invited(world, nodes[0], hosts[3])).toBe('');
    await pass(world, 10_000);
    const seen = new Set([nodes[0], nodes[1], nodes[3]].map(clusterSeenBy));
    expect([...seen], `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3 n4$/)]);
  }
});

/** A cluster of two, and two nodes that run alone. */
async function town(seed: number) {
  const world = new World(seed);
  const hosts = [1, 2, 3, 4].map(() => world.addHost()) as [Host, Host, Host, Host];
  const nodes = hosts.map((host) => startSeated(host)) as [
    SeatedNode,
    SeatedNode,
    SeatedNode,
    SeatedNode,
  ];
  world.run(3_000);
  expect(await invited(world, nodes[0], hosts[1])).toBe('');
  expect(clusterSeenBy(nodes[1])).toMatch(/ n1 n2$/);
  return { world, hosts, nodes };
}

describe('nodes that are invited while the cluster has no majority', () => {
  test('wait for it, and do not join each other', async () => {
    for (const seed of [1, 2, 3, 4, 5]) {
      const { world, hosts, nodes } = await town(seed);
      hosts[1].crash(false);
      await pass(world, 1_000);
      expect(await invited(world, nodes[0], hosts[2])).toBe('');
      expect(await invited(world, nodes[0], hosts[3])).toBe('');
      // One of them does not forget whom it was told to join.
      hosts[3].crash(false);
      nodes[3] = startSeated(hosts[3]);
      await pass(world, 5_000);
      nodes[1] = startSeated(hosts[1]);
      await pass(world, 30_000);
      const seen = new Set(nodes.map(clusterSeenBy));
      expect([...seen], `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3 n4$/)]);
    }
  });

  test('find it where it has moved to', async () => {
    const { world, hosts, nodes } = await town(7);
    hosts[1].crash(false);
    await pass(world, 1_000);
    expect(await invited(world, nodes[0], hosts[2])).toBe('');
    hosts[0].crash(false);
    hosts[0].address = '10.1.0.1';
    hosts[1].address = '10.1.0.2';
    const join = hosts.slice(0, 3).map(addressOf);
    for (const at of [0, 1]) nodes[at] = startSeated(hosts[at] as Host, { join });
    await pass(world, 30_000);
    expect(clusterSeenBy(nodes[2])).toMatch(/ n1 n2 n3$/);
  });

  test('through their list are also to be had by its members', async () => {
    const { world, hosts, nodes } = await town(8);
    hosts[1].crash(false);
    hosts[2].crash(false);
    await pass(world, 1_000);
    nodes[2] = startSeated(hosts[2], { join: [hosts[0], hosts[1]].map(addressOf) });
    await pass(world, 10_000);
    expect(await invited(world, nodes[0], hosts[2])).toBe('');
  });

  test('are not to be had by another cluster meanwhile', async () => {
    const { world, hosts, nodes } = await town(6);
    hosts[1].crash(false);
    await pass(world, 1_000);
    expect(await invited(world, nodes[0], hosts[2])).toBe('');
    expect(await invited(world, nodes[3], hosts[2])).toMatch(/told to join another cluster/);
    expect(await invited(world, nodes[0], hosts[2])).toBe('');
  });
});
