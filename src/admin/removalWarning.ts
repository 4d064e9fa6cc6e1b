/** Decides whether removing a member loses copies of keys, and says which. */
import { byOwners, type Placement } from '../topology/placement.js';
import { mayHaveOnlyCopy } from '../topology/replicaSets.js';
import { memberOf, type Topology } from '../topology/topology.js';

export interface RemovalSources {
  readonly topology?: Topology | undefined;
  readonly placement: Placement;
  /** During a migration, the owners that have the data. */
  readonly previousPlacement?: Placement | undefined;
  readonly isUp: (id: string) => boolean;
  readonly recovering: readonly string[];
}

/** The percentage of the partitions that `id` holds, and no other owner that is up and complete. */
function onlyCopyPercent(id: string, sources: RemovalSources): number {
  const { placement, previousPlacement: holders = placement, isUp, recovering } = sources;
  const hasCopy = (owner: { id: string }): boolean =>
    isUp(owner.id) && !recovering.includes(owner.id);
  const isOnlyCopy = byOwners(
    holders,
    (owners) => owners.some((owner) => owner.id === id) && !owners.some(hasCopy),
  );
  let count = 0;
  for (let partition = 0; partition < holders.partitions; partition++)
    if (isOnlyCopy(partition)) count++;
  return Math.ceil((100 * count) / holders.partitions);
}

/**
 * A member that has been removed can be forgotten for as long as a durable database may wait for
 * it. Only the master knows whether the other owners have kept their data, so that always warns.
 */
function givesUpWrites(id: string, { topology, isUp }: RemovalSources): boolean {
  if (topology === undefined || isUp(id)) return false;
  return mayHaveOnlyCopy(topology, id, memberOf(topology.target, id) ? isUp : () => false);
}

/** Undefined if every key keeps its number of copies, or if `id` cannot be removed at all. */
export function removalWarning(id: string, sources: RemovalSources): string | undefined {
  if (givesUpWrites(id, sources))
    return `removing ${id} gives up the acknowledged writes to durable databases that only it has`;
  const { members, copies } = sources.placement;
  const remaining = members.filter((member) => member.weight > 0 && member.id !== id).length;
  if (remaining === 0 || !members.some((member) => member.id === id)) return undefined;
  // A node that is up hands its data over first.
  const percent = sources.isUp(id) ? 0 : onlyCopyPercent(id, sources);
  if (percent > 0)
    return `removing ${id} can lose ${percent} % of the keys: no running node has a copy of them`;
  if (remaining >= copies) return undefined;
  const left = remaining === 1 ? 'only one copy' : `${remaining} copies`;
  return `removing ${id} leaves ${left} of each key instead of ${copies}, until a node is added`;
}
