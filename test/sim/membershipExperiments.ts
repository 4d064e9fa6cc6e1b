/** Timing experiments on membership: failure detection, join propagation and false positives. */

import { GOSSIP_INTERVAL_MS } from '../../src/cluster/membership/gossip.js';
import { isPresent } from '../../src/cluster/membership/member.js';
import type { Host } from './host.js';
import { addressOf, createMemberNode, type MemberNode } from './memberNode.js';
import { World } from './world.js';

/** A cluster of `count` nodes that run only gossip. */
export class GossipCluster {
  readonly world: World;
  readonly nodes = new Map<Host, MemberNode>();
  readonly #join: string[];
  readonly #failureTimeoutMs: number | undefined;

  constructor(seed: number, count: number, settleMs = 60_000, failureTimeoutMs?: number) {
    this.#failureTimeoutMs = failureTimeoutMs;
    this.world = new World(seed);
    const hosts = this.world.addHosts(count);
    this.#join = hosts.slice(0, 3).map(addressOf);
    for (const host of hosts) this.start(host);
    this.world.run(settleMs);
  }

  start(host: Host): MemberNode {
    const node = createMemberNode(host, {
      join: this.#join,
      failureTimeoutMs: this.#failureTimeoutMs,
    });
    host.start(() => node);
    this.nodes.set(host, node);
    node.gossip.start();
    return node;
  }

  kill(host: Host): void {
    host.crash(false);
    this.nodes.delete(host);
  }

  /** Runs until `done`. Returns the elapsed time, or undefined on timeout. */
  runUntil(done: () => boolean, timeoutMs: number, stepMs = 10): number | undefined {
    const { world } = this;
    const startMs = world.nowMs;
    while (!done()) {
      if (world.nowMs - startMs > timeoutMs) return undefined;
      world.run(stepMs);
    }
    return world.nowMs - startMs;
  }

  /** Counts the running nodes that see member `id` in `state`. */
  countSeenAs(id: string, state: string): number {
    let count = 0;
    for (const { gossip } of this.nodes.values()) if (gossip.member(id)?.state === state) count++;
    return count;
  }

  /** Whether every running node sees every running node as present. */
  get isConverged(): boolean {
    const size = this.nodes.size;
    for (const { gossip } of this.nodes.values()) {
      if (gossip.members().filter(isPresent).length !== size) return false;
    }
    return true;
  }
}

/** Time from a kill until the first node, and until all nodes, declared the victim dead. */
export interface Detection {
  readonly firstMs: number;
  readonly allMs: number;
}

/** Kills `kills` random nodes in a cluster of `count`, restarting each before the next kill. */
export function measureDetection(seed: number, count: number, kills: number): Detection[] {
  const cluster = new GossipCluster(seed, count);
  if (!cluster.isConverged) throw new Error(`seed ${seed}: ${count} nodes did not find each other`);
  const { world } = cluster;
  return Array.from({ length: kills }, () => {
    world.run(2_000 + world.random.fraction() * 1_000);
    const victim = [...cluster.nodes.keys()][world.random.below(count)] as Host;
    cluster.kill(victim);
    const firstMs = cluster.runUntil(() => cluster.countSeenAs(victim.id, 'dead') > 0, 60_000);
    const isKnown = (): boolean => cluster.countSeenAs(victim.id, 'dead') === cluster.nodes.size;
    const restMs = cluster.runUntil(isKnown, 60_000);
    cluster.start(victim);
    const rejoinMs = cluster.runUntil(() => cluster.isConverged, 60_000);
    if (firstMs === undefined || restMs === undefined || rejoinMs === undefined) {
      throw new Error(`seed ${seed}: ${victim.id} was not declared dead, or did not rejoin`);
    }
    return { firstMs, allMs: firstMs + restMs };
  });
}

/** Measures the gossip rounds until all `count` nodes know of a new node. */
export function measureJoinRounds(seed: number, count: number): number {
  const cluster = new GossipCluster(seed, count);
  const host = cluster.world.addHost();
  cluster.start(host);
  const tookMs = cluster.runUntil(
    () => cluster.countSeenAs(host.id, 'alive') === count + 1,
    60_000,
  );
  if (tookMs === undefined) throw new Error(`seed ${seed}: some nodes did not learn of the join`);
  return tookMs / GOSSIP_INTERVAL_MS;
}

/** Suspicions and deaths of healthy nodes on a lossy network. */
export interface FalsePositives {
  readonly suspected: number;
  readonly died: number;
  readonly probes: number;
}

/** Runs `count` healthy nodes for `forMs` while the fraction `loss` of datagrams is dropped. */
export function measureFalsePositives(
  seed: number,
  count: number,
  loss: number,
  forMs: number,
): FalsePositives {
  const cluster = new GossipCluster(seed, count);
  const { world, nodes } = cluster;
  let [suspected, died] = [0, 0];
  for (const { gossip } of nodes.values()) {
    gossip.onChange(({ state }, before) => {
      if (state === 'suspect' && before === 'alive') suspected++;
      if (state === 'dead') died++;
    });
  }
  world.network.conditions = { ...world.network.conditions, loss };
  world.run(forMs);
  const buckets = [...nodes.values()].flatMap(({ gossip }) => [...gossip.stats.buckets]);
  const probes = buckets.reduce((sum, count) => sum + count, 0);
  return { suspected, died, probes };
}

/** Nearest-rank quantile; `share` is between 0 and 1. */
export function quantile(values: readonly number[], share: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN;
}
