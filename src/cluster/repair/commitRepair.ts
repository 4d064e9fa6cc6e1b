/**
 * Decides which peers a node repairs from when a migration commits. Repair does not cover the
 * partitions that are migrating, so each pair with a new owner in it has to compare its keys.
 *
 * Two nodes that have gained no partition were owners of all their keys throughout, and replicated
 * to each other as usual. They are spared the two scans, unless something else has happened: a
 * member was removed, this node missed a topology version, or it ran a repair in the meantime.
 */

import { migrationsOf } from '../../topology/migrations.js';
import { placementOf } from '../../topology/placement.js';
import { memberOf, type Topology } from '../../topology/topology.js';

export class CommitRepair {
  #last: Topology | undefined;
  #needsAllPeers = false;

  /** Reports a repair that began during a migration, and so did not cover every partition. */
  onPartialRepair(): void {
    this.#needsAllPeers = true;
  }

  /** Must see every topology that this node adopts. Returns the `peers` to repair from now. */
  onTopology(topology: Topology | undefined, self: string, peers: readonly string[]): string[] {
    const last = this.#last;
    this.#last = topology;
    const isConsecutive =
      last !== undefined &&
      last.cluster === topology?.cluster &&
      topology.version - last.version <= 1;
    const needsAllPeers = this.#needsAllPeers || !isConsecutive;
    const isMigrating = topology?.previous !== undefined;
    this.#needsAllPeers = isMigrating && needsAllPeers;
    if (isMigrating || last?.previous === undefined) return [];
    const { previous, target } = last;
    const hasLostMember = previous.members.some(({ id }) => memberOf(target, id) === undefined);
    if (needsAllPeers || hasLostMember || hasGained(last, self)) return [...peers];
    return peers.filter((id) => hasGained(last, id));
  }
}

/** Whether a member may own a partition in the target layout that it did not own before. */
function hasGained(topology: Topology, id: string): boolean {
  const { target, previous = target, partitioner } = topology;
  const from = placementOf(previous, partitioner);
  const to = placementOf(target, partitioner);
  if (from.partitions !== to.partitions || from.copies !== to.copies) return true;
  return migrationsOf(topology).some((migration) => migration.target === id);
}
