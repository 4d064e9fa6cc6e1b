import { describe, expect, test } from 'vitest';
import type { Host } from '../../../sim/host.js';
import { addressOf } from '../../../sim/memberNode.js';
import {
  clusterSeenBy,
  type SeatedNode,
  type SeatOptions,
  startSeated,
} from '../../../sim/seatedNode.js';
import { World } from '../../../sim/world.js';
import { byTier } from '../../../support/tier.js';

const SEEDS = Array.from({ length: byTier({ quick: 2, nightly: 10 }) }, (_, n) => n + 1);

/** So many hosts, and what they see of their clusters: one line if all see the same. */
class Town {
  readonly world: World;
  readonly hosts;
  readonly nodes: SeatedNode[] = [];

  constructor(seed: number, count: number) {
    this.world = new World(seed);
    this.hosts = Array.from({ length: count }, () => this.world.addHost());
  }

  /** Starts the hosts one after the other. */
  start(gapMs: number, options: (at: number) => SeatOptions): void {
    this.hosts.forEach((host, at) => {
      const atMs = this.world.nowMs + 1 + at * gapMs + this.world.random.fraction() * 50;
      this.world.agenda.at(atMs, () => {
        this.nodes[at] = startSeated(host, options(at));
      });
    });
  }

  get seen(): string[] {
    return [...new Set(this.nodes.map(clusterSeenBy))];
  }
}

describe('nodes that are told one name for all of them', () => {
  const NAME = 'orlop:7701';

  test.each([0, 2_000, 10_000])('found nothing, %i ms apart, and say why', (gapMs) => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 3);
      const orlop: string[] = [];
      town.start(gapMs, (at) => {
        // The name server knows who runs.
        orlop.push(town.hosts[at]?.address ?? '');
        return { join: [NAME], names: { orlop } };
      });
      town.world.run(60_000);
      expect(town.seen, `seed ${seed}`).toEqual(['none']);
      for (const { waits, seat } of town.nodes) {
        expect(waits).toEqual([expect.stringMatching(/^orlop:7701 is all there is to join/)]);
        expect(seat.obstacle).toBe(waits[0]);
      }
    }
  });

  test('join the one that is started without it', () => {
    const town = new Town(1, 3);
    const orlop = town.hosts.map(({ address }) => address);
    town.start(0, (at) => (at === 1 ? {} : { join: [NAME], names: { orlop } }));
    town.world.run(30_000);
    expect(town.seen).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    expect(town.nodes.map(({ seat }) => seat.obstacle)).toEqual([undefined, undefined, undefined]);
  });

  test('are not told to found another cluster while there is one', () => {
    const town = new Town(1, 3);
    const join = town.hosts.slice(0, 2).map(addressOf);
    const orlop = town.hosts.map(({ address }) => address);
    town.start(0, (at) => (at < 2 ? { join } : { join: [] }));
    town.world.run(20_000);
    town.hosts[1]?.crash(false);
    town.hosts[2]?.crash(true);
    const late = startSeated(town.hosts[2] as never, { join: [NAME], names: { orlop } });
    town.world.run(20_000);
    expect(clusterSeenBy(late)).toBe('none');
    expect(late.waits).toEqual([expect.stringMatching(/^there is a cluster/)]);
  });
});

describe('nodes with a name each', () => {
  test('found one cluster, also where a name has an address of the other family', () => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 3);
      const names = Object.fromEntries(
        town.hosts.map(({ id, address }, at) => [id, [address, `fd00::${at + 1}`]]),
      );
      const join = town.hosts.map(({ id }) => `${id}:7701`);
      town.start(300, () => ({ join, names }));
      town.world.run(30_000);
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });

  test('found one cluster where each machine has a loopback address for its own name', () => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 3);
      const join = town.hosts.map(({ id }) => `${id}:7701`);
      town.start(300, (at) => {
        const addresses = town.hosts.map(({ id, address }) => [id, [address]] as const);
        const names = { ...Object.fromEntries(addresses), [`n${at + 1}`]: ['127.0.1.1'] };
        return { join, names };
      });
      town.world.run(30_000);
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });

  test('say when none of them is the node itself', () => {
    const town = new Town(1, 1);
    town.start(0, () => ({ join: ['10.9.9.9:7701', '10.9.9.8:7701'] }));
    town.world.run(15_000);
    expect(town.nodes[0]?.waits).toEqual([
      expect.stringMatching(/^this node is not in its list.*name and key answers at 10/),
    ]);
  });

  test('say when they are told the ports for clients', () => {
    const town = new Town(1, 2);
    town.start(0, () => ({ join: town.hosts.map(({ address }) => `${address}:7700`) }));
    town.world.run(15_000);
    const why = 'join names the port for clients, 7700: nodes gossip on 7701';
    expect(town.nodes.map(({ waits }) => waits)).toEqual([[why], [why]]);
  });

  test('say which of them has no address', () => {
    const town = new Town(1, 1);
    const names = { n1: [town.hosts[0]?.address ?? ''] };
    town.start(0, () => ({ join: ['n1:7701', 'n2:7701', 'n3:7701'], names }));
    town.world.run(15_000);
    expect(town.nodes[0]?.waits).toEqual(['there is no address for n2:7701, n3:7701']);
  });
});

describe('a member that is taken out while there is no majority', () => {
  test.each(['remove', 'replace'] as const)('stays if it comes back: %s', (kind) => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 4);
      const join = town.hosts.map(addressOf);
      town.start(0, () => ({ join }));
      town.world.run(20_000);
      const [, second, third, fourth] = town.hosts;
      for (const host of [second, third, fourth]) host?.crash(false);
      town.world.run(8_000);
      const { council } = (town.nodes[0] as SeatedNode).seat;
      const { me: member } = council;
      const change = kind === 'remove' ? { kind } : { kind, member };
      for (const id of ['n2', 'n3']) council.wish({ ...change, id });
      town.world.run(5_000);
      town.nodes[1] = startSeated(second as Host, { join });
      town.nodes[2] = startSeated(third as Host, { join });
      town.world.run(30_000);
      expect(clusterSeenBy(town.nodes[1]), `seed ${seed}`).toMatch(/ n1 n2 n3 n4$/);
    }
  });
});

describe('nodes that ran alone, and are started again with one list', () => {
  test.each([0, 1_000])('end as one cluster, %i ms apart', (gapMs) => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 5);
      town.start(0, () => ({}));
      town.world.run(5_000);
      expect(town.seen.length).toBe(5);
      for (const host of town.hosts) host.crash(false);
      const join = town.hosts.map(addressOf);
      town.start(gapMs, () => ({ join }));
      town.world.run(60_000);
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3 n4 n5$/)]);
    }
  });

  test('join one that is not started again', () => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 2);
      town.start(0, () => ({}));
      town.world.run(5_000);
      const [first] = town.hosts as [Host, Host];
      first.crash(false);
      town.nodes[0] = startSeated(first, { join: town.hosts.map(addressOf) });
      town.world.run(45_000);
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2$/)]);
    }
  });

  test('end as one cluster without the first of the list', () => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 3);
      town.start(0, () => ({}));
      town.world.run(5_000);
      for (const host of town.hosts) host.crash(false);
      const join = ['10.0.0.0:7701', ...town.hosts.map(addressOf)];
      town.start(1_000, () => ({ join }));
      town.world.run(60_000);
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });

  test.each([
    [2, 2],
    [2, 3],
  ])('end as one cluster: %i of them with %i that are new', (old, fresh) => {
    for (const seed of SEEDS) {
      const town = new Town(seed, old + fresh);
      // Who is new may stand anywhere in the list.
      const isOld = (at: number): boolean => (at * 3 + seed) % (old + fresh) < old;
      town.start(0, (at) => (isOld(at) ? {} : { join: ['10.9.9.9:7701'] }));
      town.world.run(5_000);
      town.hosts.forEach((host, at) => {
        host.crash(!isOld(at));
      });
      const join = town.hosts.map(addressOf);
      town.start(seed * 50, () => ({ join }));
      town.world.run(60_000);
      const all = town.hosts.map(({ id }) => id).join(' ');
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(` ${all}$`)]);
    }
  });

  test('end as one cluster with one that is new', () => {
    for (const seed of SEEDS) {
      const town = new Town(seed, 3);
      town.start(0, (at) => (at < 2 ? {} : { join: ['10.9.9.9:7701'] }));
      town.world.run(5_000);
      for (const host of town.hosts) host.crash(host.id === 'n3');
      const join = town.hosts.map(addressOf);
      town.start(0, () => ({ join }));
      town.world.run(60_000);
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(/ n1 n2 n3$/)]);
    }
  });
});

describe('members that come back with neither their memories nor a list', () => {
  test.each([
    [3, 1],
    [3, 2],
    [5, 2],
  ])('are members again: of %i, %i', (count, lost) => {
    for (const seed of SEEDS) {
      const town = new Town(seed, count);
      const join = [addressOf(town.hosts[0] as Host)];
      town.start(100, (at) => (at === 0 ? {} : { join }));
      town.world.run(15_000);
      const before = town.seen[0]?.split(' ')[0];
      const gone = town.hosts.slice(0, lost);
      for (const host of gone) host.crash(true);
      town.world.run(seed * 500);
      for (const [at, host] of gone.entries()) town.nodes[at] = startSeated(host);
      town.world.run(30_000);
      const all = town.hosts.map(({ id }) => id).join(' ');
      expect(town.seen, `seed ${seed}`).toEqual([expect.stringMatching(` ${all}$`)]);
      if (2 * lost < count) expect(town.seen[0]).toMatch(new RegExp(`^${before}`));
      const cluster = town.nodes[0]?.view.configuration?.cluster;
      if (2 * lost < count) expect(town.nodes[0]?.lacks).toContain(cluster);
    }
  });
});
