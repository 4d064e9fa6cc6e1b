/** The shards of the strong keyspace, and the members that should replicate each. */
import { SLOTS } from '../base/slot.js';
import { ownersOf, placementOf } from './placement.js';
import type { Member, Topology } from './topology.js';
import { hasFeature } from './versions.js';

/** With fewer voters, a Raft group tolerates no failure. */
const MIN_VOTERS = 3;

/** A node that has lost its state has a new instance id, and is another server to Raft. */
export function raftIdOf({ id, instanceId }: Pick<Member, 'id' | 'instanceId'>): string {
  return `${id}/${instanceId}`;
}

export function nodeOfRaftId(raftId: string): string {
  return raftId.slice(0, raftId.lastIndexOf('/'));
}

/**
 * By shard, the members that should vote: the owners of one of evenly spaced hash slots, so they
 * follow weights and zones as the cache does. They are in the order in which they prefer to lead.
 */
export function wantedVoters(topology: Topology): Member[][] {
  const { target, partitioner, shards = [] } = topology;
  const [only, ...others] = target.members;
  if (others.length === 0) return shards.map(() => (only ? [only] : []));
  const isSameLayout = partitioner === 'hash' && target.replicas >= MIN_VOTERS;
  const replicas = Math.max(MIN_VOTERS, target.replicas);
  const placement = placementOf(
    isSameLayout ? target : { ...target, replicas, ranges: [] },
    'hash',
  );
  const counts = new Map<string, number>();
  const slots = shards.map((_, shard) => Math.floor((shard * SLOTS) / shards.length));
  const ranked = slots.map((slot) => leastUsedFirst(ownersOf(placement, slot), counts));
  if (!hasFeature(topology, 'demotedLeadLast')) return ranked;
  // A demoted member is stopping, down or catching up, so clients must not prefer it.
  return ranked.map((voters) => voters.sort((a, b) => Number(a.demoted) - Number(b.demoted)));
}

/**
 * Gives each place to the member that has least often followed the same `predecessors`. That
 * spreads the leaders, and also the successors of each leader.
 */
function leastUsedFirst(all: Member[], counts: Map<string, number>, predecessors = ''): Member[] {
  const countOf = ({ id }: Member): number => counts.get(`${predecessors} ${id}`) ?? 0;
  const [first, ...rest] = all.sort((a, b) => countOf(a) - countOf(b) || (a.id < b.id ? -1 : 1));
  if (first === undefined) return [];
  const order = `${predecessors} ${first.id}`;
  counts.set(order, countOf(first) + 1);
  return [first, ...leastUsedFirst(rest, counts, order)];
}
