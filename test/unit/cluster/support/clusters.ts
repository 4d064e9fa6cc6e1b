/** Builders for members, layouts and topologies in tests. */
import type { Random } from '../../../../src/base/random.js';
import type { Layout, Member, Topology } from '../../../../src/topology/topology.js';
import { NO_DIGEST } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';

/** A member with default attributes. */
export function member(id: string, changes: Partial<Member> = {}): Member {
  return {
    id,
    instanceId: '00000000000000b0',
    host: '127.0.0.1',
    port: 7700,
    gossipPort: 7701,
    zone: '',
    weight: 1,
    demoted: false,
    ...changes,
  };
}

function sorted(members: readonly Member[]): Member[] {
  return [...members].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** A layout for the `hash` partitioner. */
export function layout(members: readonly Member[], replicas: number): Layout {
  return { members: sorted(members), replicas, ranges: [] };
}

/** The first topology of a multi-master cluster with the `hash` partitioner. */
export function firstTopology(members: readonly Member[], replicas = 3): Topology {
  return {
    cluster: '00c0ffee00c0ffee',
    name: 'test',
    version: 1,
    previousDigest: NO_DIGEST,
    epoch: 1,
    strategy: 'multi-master',
    partitioner: 'hash',
    target: layout(members, replicas),
  };
}

/** The view that the member `self` has of a topology. */
export function viewIn(topology: Topology, self: string): ClusterView {
  const view = new ClusterView();
  view.identify(self);
  view.setTopology(topology);
  return view;
}

/** Nodes of equal weight with random names. */
export function equalNodes(random: Random, count: number): Member[] {
  return Array.from({ length: count }, (_, n) =>
    member(`n${n}-${random.below(2 ** 32).toString(36)}`),
  );
}

/** Nodes with random names, weights (including 0) and zones. */
export function mixedNodes(random: Random, count: number, zones: number): Member[] {
  const nodes = equalNodes(random, count).map((node) => ({
    ...node,
    weight: random.below(5),
    zone: `zone-${random.below(zones)}`,
  }));
  return nodes.map((node, at) => (at === 0 ? { ...node, weight: 1 } : node));
}
