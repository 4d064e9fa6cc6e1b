import { describe, expect, test } from 'vitest';
import type { Host } from '../../../sim/host.js';
import { addressOf } from '../../../sim/memberNode.js';
import {
  clusterSeenBy,
  type MetadataNode,
  type MetadataNodeOptions,
  startMetadataNode,
} from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';
import { bySet } from '../../../support/sets.js';

const SEEDS = Array.from({ length: bySet({ quick: 1, nightly: 10 }) }, (_, n) => n + 1);

/** Simulated hosts. `seen` lists the distinct clusters that their nodes report. */
class TestCluster {
  readonly world: World;
  readonly hosts;
  readonly nodes: MetadataNode[] = [];

  constructor(seed: number, count: number) {
    this.world = new World(seed);
    this.hosts = Array.from({ length: count }, () => this.world.addHost());
  }

  /** Starts the nodes about `gapMs` apart. */
  start(gapMs: number, options: (at: number) => MetadataNodeOptions): void {
    this.hosts.forEach((host, at) => {
      const atMs = this.world.nowMs + 1 + at * gapMs + this.world.random.fraction() * 50;
      this.world.scheduler.at(atMs, () => {
        this.nodes[at] = startMetadataNode(host, options(at));
      });
    });
  }

  get seen(): string[] {
    return [...new Set(this.nodes.map(clusterSeenBy))];
  }
}

describe('nodes whose join list is one shared DNS name', () => {
  const NAME = 'orlop:7701';

  test.each([0, 2_000, 10_000])(
    'do not bootstrap when started %i ms apart, and report why',
    (gapMs) => {
      for (const seed of SEEDS) {
        const sim = new TestCluster(seed, 3);
        const orlop: string[] = [];
        sim.start(gapMs, (at) => {
          // DNS lists only the nodes that are running.
          orlop.push(sim.hosts[at]?.address ?? '');
          return { join: [NAME], names: { orlop } };
        });
        sim.world.run(60_000);
        expect(sim.seen, `seed ${seed}`).toEqual(['none']);
        for (const { waitReasons, controller } of sim.nodes) {
          expect(waitReasons).toEqual([
            expect.stringMatching(/^orlop:7701 is the only entry in --join/),
          ]);
          expect(controller.waitReason).toBe(waitReasons[0]);
        }
      }
    },
  );

  test('join a node that was started without a join list', () => {
    const sim = new TestCluster(1, 3);
    const orlop = sim.hosts.map(({ address }) => address);
    sim.start(0, (at) => (at === 1 ? {} : { join: [NAME], names: { orlop } }));
    sim.world.run(30_000);
    expect(sim.seen).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    expect(sim.nodes.map(({ controller }) => controller.waitReason)).toEqual([
      undefined,
      undefined,
      undefined,
    ]);
  });

  test('give no bootstrap advice when a cluster already exists', () => {
    const sim = new TestCluster(1, 3);
    const join = sim.hosts.slice(0, 2).map(addressOf);
    const orlop = sim.hosts.map(({ address }) => address);
    sim.start(0, (at) => (at < 2 ? { join } : { join: [] }));
    sim.world.run(20_000);
    // The first node has the casting vote.
    sim.hosts[0]?.crash(false);
    sim.hosts[2]?.crash(true);
    const late = startMetadataNode(sim.hosts[2] as never, { join: [NAME], names: { orlop } });
    sim.world.run(20_000);
    expect(clusterSeenBy(late)).toBe('none');
    expect(late.waitReasons).toEqual([expect.stringMatching(/^a cluster already exists/)]);
  });
});

describe('nodes with one DNS name each', () => {
  test('bootstrap one cluster when names also have IPv6 addresses', () => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 3);
      const names = Object.fromEntries(
        sim.hosts.map(({ id, address }, at) => [id, [address, `fd00::${at + 1}`]]),
      );
      const join = sim.hosts.map(({ id }) => `${id}:7701`);
      sim.start(300, () => ({ join, names }));
      sim.world.run(30_000);
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });

  test('bootstrap one cluster when their own name resolves to loopback', () => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 3);
      const join = sim.hosts.map(({ id }) => `${id}:7701`);
      sim.start(300, (at) => {
        const addresses = sim.hosts.map(({ id, address }) => [id, [address]] as const);
        const names = { ...Object.fromEntries(addresses), [`n${at + 1}`]: ['127.0.1.1'] };
        return { join, names };
      });
      sim.world.run(30_000);
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });

  test('report that their own address is not in the join list', () => {
    const sim = new TestCluster(1, 1);
    sim.start(0, () => ({ join: ['10.9.9.9:7701', '10.9.9.8:7701'] }));
    sim.world.run(15_000);
    expect(sim.nodes[0]?.waitReasons).toEqual([
      expect.stringMatching(/^waiting for an existing cluster.*name and key responds at 10/),
    ]);
  });

  test('report that the join list uses the client port', () => {
    const sim = new TestCluster(1, 2);
    sim.start(0, () => ({ join: sim.hosts.map(({ address }) => `${address}:7700`) }));
    sim.world.run(15_000);
    const reason = '--join uses the client port 7700; use the gossip port 7701';
    expect(sim.nodes.map(({ waitReasons }) => waitReasons)).toEqual([[reason], [reason]]);
  });

  test('report the names that do not resolve', () => {
    const sim = new TestCluster(1, 1);
    const names = { n1: [sim.hosts[0]?.address ?? ''] };
    sim.start(0, () => ({ join: ['n1:7701', 'n2:7701', 'n3:7701'], names }));
    sim.world.run(15_000);
    expect(sim.nodes[0]?.waitReasons).toEqual(['cannot resolve n2:7701, n3:7701']);
  });
});

describe('a member whose removal is proposed without a majority', () => {
  test.each(['remove', 'replace'] as const)('stays if it comes back: %s', (kind) => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 4);
      const join = sim.hosts.map(addressOf);
      sim.start(0, () => ({ join }));
      sim.world.run(20_000);
      const [, second, third, fourth] = sim.hosts;
      for (const host of [second, third, fourth]) host?.crash(false);
      sim.world.run(8_000);
      const { metadata } = (sim.nodes[0] as MetadataNode).controller;
      const { self: member } = metadata;
      const change = kind === 'remove' ? { kind } : { kind, member };
      for (const id of ['n2', 'n3']) metadata.propose({ ...change, id });
      sim.world.run(5_000);
      sim.nodes[1] = startMetadataNode(second as Host, { join });
      sim.nodes[2] = startMetadataNode(third as Host, { join });
      sim.world.run(30_000);
      expect(clusterSeenBy(sim.nodes[1]), `seed ${seed}`).toMatch(/ n1 n2 n3 n4$/);
    }
  });
});

describe('one-node clusters restarted with a common join list', () => {
  test.each([0, 1_000])('merge into one cluster when started %i ms apart', (gapMs) => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 5);
      sim.start(0, () => ({}));
      sim.world.run(5_000);
      expect(sim.seen.length).toBe(5);
      for (const host of sim.hosts) host.crash(false);
      const join = sim.hosts.map(addressOf);
      sim.start(gapMs, () => ({ join }));
      sim.world.run(60_000);
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3 n4 n5$/)]);
    }
  });

  test('join a node that was not restarted', () => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 2);
      sim.start(0, () => ({}));
      sim.world.run(5_000);
      const [first] = sim.hosts as [Host, Host];
      first.crash(false);
      sim.nodes[0] = startMetadataNode(first, { join: sim.hosts.map(addressOf) });
      sim.world.run(45_000);
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2$/)]);
    }
  });

  test('merge even if the first seed is absent', () => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 3);
      sim.start(0, () => ({}));
      sim.world.run(5_000);
      for (const host of sim.hosts) host.crash(false);
      const join = ['10.0.0.0:7701', ...sim.hosts.map(addressOf)];
      sim.start(1_000, () => ({ join }));
      sim.world.run(60_000);
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });

  test.each([
    [2, 2],
    [2, 3],
  ])('merge into one cluster: %i of them and %i new nodes', (old, fresh) => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, old + fresh);
      // The new nodes may be anywhere in the list.
      const isOld = (at: number): boolean => (at * 3 + seed) % (old + fresh) < old;
      sim.start(0, (at) => (isOld(at) ? {} : { join: ['10.9.9.9:7701'] }));
      sim.world.run(5_000);
      sim.hosts.forEach((host, at) => {
        host.crash(!isOld(at));
      });
      const join = sim.hosts.map(addressOf);
      sim.start(seed * 50, () => ({ join }));
      sim.world.run(60_000);
      const all = sim.hosts.map(({ id }) => id).join(' ');
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(` ${all}$`)]);
    }
  });

  test('merge into one cluster with one new node', () => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, 3);
      sim.start(0, (at) => (at < 2 ? {} : { join: ['10.9.9.9:7701'] }));
      sim.world.run(5_000);
      for (const host of sim.hosts) host.crash(host.id === 'n3');
      const join = sim.hosts.map(addressOf);
      sim.start(0, () => ({ join }));
      sim.world.run(60_000);
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });
});

describe('members that restart without hard state or a join list', () => {
  test.each([
    [3, 1],
    [5, 2],
  ])('are readmitted: cluster of %i, %i wiped', (count, lost) => {
    for (const seed of SEEDS) {
      const sim = new TestCluster(seed, count);
      const join = [addressOf(sim.hosts[0] as Host)];
      sim.start(100, (at) => (at === 0 ? {} : { join }));
      sim.world.run(15_000);
      const before = sim.seen[0]?.split(' ')[0];
      const gone = sim.hosts.slice(0, lost);
      for (const host of gone) host.crash(true);
      sim.world.run(seed * 500);
      for (const [at, host] of gone.entries()) sim.nodes[at] = startMetadataNode(host);
      sim.world.run(30_000);
      const all = sim.hosts.map(({ id }) => id).join(' ');
      expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(` ${all}$`)]);
      expect(sim.seen[0]).toMatch(new RegExp(`^${before}`));
      const cluster = sim.nodes[0]?.view.topology?.cluster;
      expect(sim.nodes[0]?.recoveringIn).toContain(cluster);
    }
  });
});

describe.each([false, true])(
  'a node without seeds and with a full disk, durable: %s',
  (isDurable) => {
    /** Starts the first host with a disk that has room again after `fullMs`. */
    function startFull(sim: TestCluster, fullMs: number, options: MetadataNodeOptions = {}): void {
      const [{ disk }] = sim.hosts as [Host];
      const join = sim.hosts.map(addressOf);
      disk.isFull = true;
      sim.start(0, (at) => (at === 0 ? { isDurable, ...options } : { join }));
      sim.world.run(fullMs);
      disk.isFull = false;
    }

    test.each([1_500, 15_000])('forms its cluster once it has room after %i ms', (fullMs) => {
      const sim = new TestCluster(1, 1);
      startFull(sim, fullMs);
      expect(sim.seen).toEqual(['none']);
      expect(sim.nodes[0]?.controller.waitReason).toMatch(/^waiting for the disk/);
      sim.world.run(5_000);
      expect(sim.seen).toEqual([expect.stringMatching(/ n1$/)]);
      expect(sim.nodes[0]?.controller.waitReason).toBeUndefined();
    });

    test('listens for other clusters after it has formed its own', () => {
      const sim = new TestCluster(1, 1);
      const confirmations: (string | undefined)[] = [];
      const onUnconfirmed = (isUnconfirmed: boolean): void => {
        if (!isUnconfirmed) confirmations.push(...sim.seen);
      };
      startFull(sim, 15_000, { onUnconfirmed });
      sim.world.run(15_000);
      expect(confirmations).toEqual([expect.stringMatching(/ n1$/)]);
    });

    test('ends in one cluster with the nodes that have listed it meanwhile', () => {
      for (const seed of SEEDS) {
        const sim = new TestCluster(seed, 3);
        startFull(sim, 30_000);
        sim.world.run(30_000);
        expect(sim.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
      }
    });
  },
);

describe('seeds', () => {
  /** Starts the first two of three seeds. */
  function startMajority(isDurable: boolean) {
    const sim = new TestCluster(1, 3);
    const options = { join: sim.hosts.map(addressOf), isDurable };
    for (const host of sim.hosts.slice(0, 2)) sim.nodes.push(startMetadataNode(host, options));
    return { sim, options };
  }

  test('without data directories wait 20 s for a silent one, and then form a cluster', () => {
    const { sim } = startMajority(false);
    sim.world.run(19_000);
    expect(sim.nodes[0]?.controller.waitReason).toMatch(/^waiting up to 20 s for 10.0.0.3:7701/);
    sim.world.run(6_000);
    expect(sim.seen).toEqual([expect.stringMatching(/ n1 n2$/)]);
  });

  test('with data directories wait for all, and join the cluster that the last one has', () => {
    const { sim, options } = startMajority(true);
    const last = sim.hosts[2] as Host;
    sim.world.run(120_000);
    expect(sim.nodes[0]?.controller.waitReason).toMatch(/^waiting for 10.0.0.3:7701 to respond/);
    const { view } = startMetadataNode(last);
    sim.world.run(20);
    last.crash(false);
    sim.nodes.push(startMetadataNode(last, options));
    sim.world.run(15_000);
    expect(sim.seen).toEqual([`${view.topology?.cluster.slice(0, 4)} n1 n2 n3`]);
  });

  test('that have lost their state do not bootstrap beside a survivor', () => {
    const sim = new TestCluster(1, 3);
    const join = sim.hosts.map(addressOf);
    sim.start(0, () => ({ join }));
    sim.world.run(10_000);
    const [before] = sim.seen;
    for (const [at, host] of sim.hosts.slice(0, 2).entries()) {
      host.crash(true);
      sim.nodes[at] = startMetadataNode(host, { join });
    }
    sim.world.run(60_000);
    expect(sim.seen).toEqual(['none', before]);
    expect(sim.nodes[0]?.controller.waitReason).toMatch(/^a cluster already exists on n3;/);
  });

  test('with different lists report that, and form no cluster', () => {
    const sim = new TestCluster(1, 3);
    sim.start(0, (at) => ({ join: sim.hosts.slice(0, at === 0 ? 2 : 3).map(addressOf) }));
    sim.world.run(30_000);
    expect(sim.seen).toEqual(['none']);
    const reason = /^cannot bootstrap: n1 has a --join list of 2 .* has a --join list of 3 /;
    expect(sim.nodes[1]?.controller.waitReason).toMatch(reason);
  });
});
