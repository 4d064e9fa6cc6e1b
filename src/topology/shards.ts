/** The shards of the strong keyspace, and the members that should replicate each. */
import { SLOTS } from '../base/slot.js';
import { ownersOf, placementOf } from './placement.js';
import type { Member, Topology } from './topology.js';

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
 * follow weights and zones as the cache does. The first by name is the preferred leader. Shards
 * with the same voters thus have the same leader, and share its messages and syncs.
 */
export function wantedVoters({ target, partitioner, shards = [] }: Topology): Member[][] {
  const [only, ...others] = target.members;
  if (others.length === 0) return shards.map(() => (only ? [only] : []));
  const isSameLayout = partitioner === 'hash' && target.replicas >= MIN_VOTERS;
  const replicas = Math.max(MIN_VOTERS, target.replicas);
  const placement = placementOf(
    isSameLayout ? target : { ...target, replicas, ranges: [] },
    'hash',
  );
  return shards.map((_, shard) => {
    const owners = ownersOf(placement, Math.floor((shard * SLOTS) / shards.length));
    return owners.sort((a, b) => (a.id < b.id ? -1 : 1));
  });
}
