/** The shards of the strong keyspace, and the members that should replicate each. */
import { SLOTS } from '../../base/slot.js';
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
 * By shard, the members that should vote, the preferred leader first. They are the owners of one of
 * the shard's evenly spaced hash slots, so they follow weights and zones as the cache does.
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
  return shards.map((_, shard) => ownersOf(placement, Math.floor((shard * SLOTS) / shards.length)));
}
