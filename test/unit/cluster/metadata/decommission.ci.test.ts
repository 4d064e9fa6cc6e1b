import { describe, expect, test } from 'vitest';
import { volatileStore } from '../../../../src/cluster/metadata/stateFile.js';
import { addressOf } from '../../../sim/memberNode.js';
import {
  type MetadataNode,
  type MetadataNodeOptions,
  startMetadataNode,
} from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';

/** A bootstrapped cluster of `count` nodes. */
function cluster(count: number, options: MetadataNodeOptions = {}) {
  const world = new World(count);
  const hosts = Array.from({ length: count }, () => world.addHost());
  const join = hosts.map(addressOf);
  const nodes = hosts.map((host) => startMetadataNode(host, { ...options, join }));
  world.run(20_000);
  return { world, hosts, nodes: nodes as [MetadataNode, MetadataNode, ...MetadataNode[]] };
}

/** Formats a node's members as `a b*0 c!`: `*` gives a weight other than 1, `!` means demoted. */
function membersOf({ view }: MetadataNode): string {
  const members = view.topology?.target.members ?? [];
  const words = members.map(({ id, weight, demoted }) => {
    return `${id}${weight === 1 ? '' : `*${weight}`}${demoted ? '!' : ''}`;
  });
  return words.join(' ');
}

describe('a decommissioning node', () => {
  test('refuses to leave if no owner would remain', () => {
    const { world, nodes } = cluster(3);
    for (const id of ['n2', 'n3'])
      nodes[0].controller.metadata.propose({ kind: 'setWeight', id, weight: 0 });
    world.run(5_000);
    expect(membersOf(nodes[0])).toBe('n1 n2*0 n3*0');
    expect(nodes[0].decommission.start()).toMatch(/^the node cannot leave: /);
    expect(nodes[0].decommission.started).toBe(false);
    expect(nodes[1].decommission.start()).toBeUndefined();
    world.run(5_000);
    expect(membersOf(nodes[0])).toBe('n1 n3*0');
  });

  test('stays a member until its data has been migrated', () => {
    const { world, nodes } = cluster(4);
    const [first] = nodes;
    const seen: string[] = [];
    first.view.onTopology(() => {
      const moves = first.view.topology?.previous === undefined ? '' : ', moving';
      seen.push(`${membersOf(first)}${moves}`);
    });
    nodes[3]?.decommission.start();
    world.run(40_000);
    expect(seen).toEqual(['n1 n2 n3 n4*0, moving', 'n1 n2 n3 n4*0', 'n1 n2 n3']);
  });

  test('stays out after a restart without its state, until it is added', async () => {
    const { world, hosts, nodes } = cluster(5);
    const join = hosts.map(addressOf);
    for (const node of nodes.slice(3)) node.decommission.start({ isFinal: true });
    nodes[2]?.decommission.start();
    world.run(60_000);
    expect(membersOf(nodes[0])).toBe('n1 n2');
    const restarted = hosts.slice(2).map((host, n) => {
      host.crash(false);
      // The last one has no seeds, and so forms a cluster of its own, which the others find.
      return startMetadataNode(host, { store: volatileStore, ...(n < 2 && { join }) });
    });
    world.run(60_000);
    expect(membersOf(nodes[0])).toBe('n1 n2 n3');
    for (const { controller } of restarted.slice(1))
      expect(controller.waitReason).toMatch(/was decommissioned/);
    for (const { host } of restarted.slice(1)) void nodes[0].joinService.addNode(addressOf(host));
    for (let second = 0; second < 30; second++) {
      world.run(1_000);
      await Promise.resolve();
    }
    expect(membersOf(nodes[0])).toBe('n1 n2 n3 n4 n5');
  });

  test('keeps its partitions while an owner that stays is recovering', () => {
    const recovering = new Set(['n2']);
    const { world, nodes } = cluster(2, { isRecovering: (id) => recovering.has(id) });
    expect(nodes[0].decommission.start()).toBeUndefined();
    world.run(5_000);
    expect(membersOf(nodes[1])).toBe('n1 n2');
    expect(nodes[0].decommission.waitsFor).toBe('n2 to recover');
    recovering.clear();
    world.run(5_000);
    expect(nodes[0].decommission.waitsFor).toBeUndefined();
    expect(membersOf(nodes[1])).toBe('n2');
  });

  test('refuses to leave without a majority', () => {
    const { world, hosts, nodes } = cluster(3);
    for (const host of hosts.slice(1)) host.crash(false);
    world.run(20_000);
    expect(nodes[0].decommission.start()).toMatch(/cannot reach a majority/);
  });

  test('keeps acting as the controller until it is removed', () => {
    const { world, hosts, nodes } = cluster(3, { strategy: 'primary-replica' });
    nodes[0].controller.suspendJoining();
    hosts[2]?.crash(false);
    world.run(15_000);
    expect(membersOf(nodes[1])).toBe('n1 n2 n3!');
  });

  test('stays if the only other member leaves first', () => {
    const { world, nodes } = cluster(2);
    for (const { decommission } of nodes) expect(decommission.start()).toBeUndefined();
    world.run(30_000);
    const [left] = nodes.filter(({ decommission }) => !decommission.started);
    expect(nodes.filter(({ decommission }) => decommission.started).length).toBe(1);
    expect(membersOf(left as MetadataNode)).toBe(left?.host.id);
    expect(left?.controller.isActive).toBe(true);
  });
});
