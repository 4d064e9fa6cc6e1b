/**
 * Membership in virtual time: how fast and how surely it detects failures, and random faults.
 */

import { describe, expect, it } from 'vitest';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { addressOf } from './memberNode.js';
import {
  GossipCluster,
  measureDetection,
  measureFalsePositives,
  measureJoinRounds,
  quantile,
} from './membershipExperiments.js';
import { testAllSeeds } from './seeds.js';

const KILLS = 100;
const SIZES = bySet({ ci: [3], nightly: [3, 7, 100] });
const HOURS = bySet({ ci: 1, nightly: 20 });
const JOINS = bySet({ ci: [1], nightly: [1, 2, 3, 4, 5] });
const HOUR_MS = 3_600_000;

describe('a killed node', () => {
  it.each(SIZES)('among %i is declared dead by all within 5 s at p99', (nodes) => {
    const all = measureDetection(1, nodes, KILLS).map(({ allMs }) => allMs);
    expect(all.length).toBe(KILLS);
    expect(quantile(all, 0.99)).toBeLessThan(5_000);
  });
});

describe('a healthy node', () => {
  it(`is never declared dead in ${HOURS} hours of seven nodes at 5 % loss @nightly`, () => {
    const { died, suspected, probes } = measureFalsePositives(2, 7, 0.05, HOURS * HOUR_MS);
    expect(probes).toBeGreaterThan(100_000);
    // The loss must cause suspicions, or the test proves nothing.
    expect(suspected).toBeGreaterThan(0);
    expect(died).toBe(0);
  });

  it.each([5_500, 6_000, 7_000, 9_000])(
    'is not taken for dead when another returns from a cut of %i ms',
    (cutMs) => {
      const { world, nodes } = new GossipCluster(1, 3, 10_000);
      const away = addressOf(world.host('n1'));
      const dead = new Set<string>();
      for (const { gossip } of [...nodes.values()].slice(1)) {
        gossip.onChange(({ id, state }) => state === 'dead' && dead.add(id));
        const address = addressOf(world.host(gossip.self.id));
        world.network.cut(away, address);
        world.network.cut(address, away);
      }
      world.run(cutMs);
      world.network.heal();
      world.run(10_000);
      expect([...dead]).toEqual(['n1']);
    },
  );
});

describe('an overloaded cluster', () => {
  it('lengthens its timeouts, and shortens them again afterwards', () => {
    const cluster = new GossipCluster(1, 24, 10_000);
    const { world, nodes } = cluster;
    const healthy = world.network.conditions;
    let deaths = 0;
    for (const { gossip } of nodes.values())
      gossip.onChange(({ state }) => state === 'dead' && deaths++);
    // The queues fill within seconds, until a round trip takes longer than a verdict of death.
    for (let delayMs = 200; delayMs <= 1_600; delayMs += 200) {
      world.network.conditions = { ...healthy, delayMs, jitterMs: delayMs / 4 };
      world.run(500);
    }
    world.run(60_000);
    expect(deaths).toBe(0);
    world.network.conditions = healthy;
    world.run(50_000);
    cluster.kill(world.host('n1'));
    world.run(5_000);
    expect(cluster.countSeenAs('n1', 'dead')).toBe(23);
  });
});

describe.each(nightlyAfterFirst([10_000, 2_000, 300_000]))(
  'with a failure timeout of %i ms',
  (timeoutMs) => {
    it.each([2, 3, 7])('one of %i nodes survives a pause of that length', (nodes) => {
      const cluster = new GossipCluster(1, nodes, 10_000, timeoutMs);
      const states = new Set<string>();
      for (const { gossip } of cluster.nodes.values())
        gossip.onChange(({ state }) => states.add(state));
      cluster.world.host('n1').pause(timeoutMs);
      cluster.world.run(3 * timeoutMs);
      expect(states).toEqual(new Set(['suspect', 'alive']));
    });

    it.each([2, 3, 7])('one of %i nodes is declared dead within 2.5 times as long', (nodes) => {
      const cluster = new GossipCluster(1, nodes, 10_000, timeoutMs);
      cluster.kill(cluster.world.host('n1'));
      cluster.world.run(timeoutMs);
      expect(cluster.countSeenAs('n1', 'dead')).toBe(0);
      cluster.world.run(1.5 * timeoutMs);
      expect(cluster.countSeenAs('n1', 'dead')).toBe(nodes - 1);
    });
  },
);

describe('a node that joins', () => {
  it.each(JOINS)('is known to 100 others within 10 rounds (seed %i) @nightly', (seed) => {
    expect(measureJoinRounds(seed, 100)).toBeLessThan(10);
  });
});

describe('under random faults @nightly', () => testAllSeeds('membership'));
