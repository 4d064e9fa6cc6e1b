import { describe, expect, test } from 'vitest';
import { decodeHardState } from '../../../../src/cluster/metadata/hardState.js';
import type { HardStateStore } from '../../../../src/cluster/metadata/metadataService.js';
import type { Host } from '../../../sim/host.js';
import { addressOf } from '../../../sim/memberNode.js';
import {
  clusterSeenBy,
  type MetadataNode,
  type MetadataNodeOptions,
  startMetadataNode,
} from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';

/** Hosts `n1`, `n2` and so on, whose provider lists the nodes that have been started. */
function discoveredNodes() {
  const world = new World(1);
  const listing: string[] = [];
  const nodes = new Map<Host, MetadataNode>();
  const start = (options: MetadataNodeOptions, host = world.addHost()): MetadataNode => {
    listing.push(addressOf(host));
    const node = startMetadataNode(host, { join: listing, hasDynamicSeeds: true, ...options });
    nodes.set(host, node);
    return node;
  };
  const seenAfter = (forMs: number): string[] => {
    world.run(forMs);
    return [...new Set([...nodes.values()].map(clusterSeenBy))];
  };
  return { listing, start, seenAfter };
}

describe('nodes with --bootstrap-expect', () => {
  test('wait for that many, of which a node without the setting is not one', () => {
    const { start, seenAfter } = discoveredNodes();
    const first = start({ expect: 2 });
    const joinOnly = start({});
    expect(seenAfter(12_000)).toEqual(['none']);
    expect(first.controller.waitReason).toBe(
      'found 1 of the 2 nodes that --bootstrap-expect requires (n1); ' +
        'not counted, as they lack that setting: n2',
    );
    expect(joinOnly.controller.waitReason).toMatch(/a node only joins.*--bootstrap-expect$/);
    start({ expect: 2 });
    expect(seenAfter(14_000)).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
  });

  test.each([
    [{ expect: 1 }, /n2 has --bootstrap-expect 1 .*, but this node has --bootstrap-expect 2 /],
    [{ expect: 2, strategy: 'chain' }, /n2 has .*strategy chain.*this node has .*multi-master/],
  ] as const)('form no cluster until a node with %o is corrected', (wrong, reason) => {
    const { start, seenAfter } = discoveredNodes();
    const first = start({ expect: 2 });
    const { host } = start(wrong);
    expect(seenAfter(12_000)).toEqual(['none']);
    expect(first.controller.waitReason).toMatch(reason);
    host.crash(false);
    start({ expect: 2 }, host);
    expect(seenAfter(14_000)).toEqual([expect.stringMatching(/ n1 n2$/)]);
  });

  test('wait for discovery and then for a silent address, even if they expect one node', () => {
    const { listing, start, seenAfter } = discoveredNodes();
    const { controller } = start({ expect: 1 });
    listing.length = 0;
    expect(seenAfter(60_000)).toEqual(['none']);
    expect(controller.waitReason).toMatch(/^waiting for discovery to list any node/);
    listing.push('10.9.9.9:7701');
    expect(seenAfter(19_000)).toEqual(['none']);
    expect(controller.waitReason).toMatch(/^waiting up to 20 s for 10.9.9.9:7701 to respond/);
    expect(seenAfter(10_000)).toEqual([expect.stringMatching(/ n1$/)]);
  });

  test('adopt the topology of a proposer that crashed before it told them', () => {
    const { start, seenAfter } = discoveredNodes();
    const store: HardStateStore = {
      load: () => undefined,
      save: (bytes, done) => (decodeHardState(bytes).current ? proposer.host.crash(false) : done()),
    };
    const proposer: MetadataNode = start({ expect: 2, store });
    start({ expect: 2 });
    start({ expect: 2 });
    const seen = seenAfter(45_000);
    const chosen = proposer.controller.metadata.topology?.cluster.slice(0, 4);
    expect(seen).toEqual(['none', `${chosen} n1 n2 n3`]);
  });

  test('say so if all of them are standbys', () => {
    const { start, seenAfter } = discoveredNodes();
    const { controller } = start({ expect: 1, weight: 0 });
    expect(seenAfter(12_000)).toEqual(['none']);
    expect(controller.waitReason).toMatch(/^all nodes found are standbys/);
  });

  test('ignore the setting once they have saved a topology', () => {
    const { start, seenAfter } = discoveredNodes();
    const { host } = start({ expect: 1 });
    const before = seenAfter(10_000);
    expect(before).toEqual([expect.stringMatching(/ n1$/)]);
    host.crash(false);
    start({ expect: 5 }, host);
    expect(seenAfter(0)).toEqual(before);
  });

  test('bootstrap again only when every node of their old cluster has lost its state', () => {
    const { start, seenAfter } = discoveredNodes();
    const hosts = [1, 2, 3].map(() => start({ expect: 2 }).host);
    const [before] = seenAfter(12_000);
    const wipe = (host: Host): MetadataNode => {
      host.crash(true);
      return start({ expect: 2 }, host);
    };
    const [second] = hosts.slice(1).map(wipe);
    expect(seenAfter(12_000)).toEqual([before, 'none']);
    expect(second?.controller.waitReason).toMatch(/^a cluster already exists on n1;/);
    hosts.slice(0, 1).map(wipe);
    const after = seenAfter(14_000);
    expect(after).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    expect(after).not.toEqual([before]);
  });
});
