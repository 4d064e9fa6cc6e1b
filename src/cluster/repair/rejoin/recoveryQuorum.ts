/**
 * Decides when a node that lost its data has repaired from enough owners to serve quorum reads.
 *
 * Suppose a majority that included this node acknowledged a write, and this node restarts empty. A
 * read of this node and an owner that never got the write would miss it, although only a minority
 * failed. Of n owners, at most n minus a majority can be without the write, so repairing from one
 * more than that is certain to recover it:
 *
 *   n = 3: both peers     n = 5: three of four     n = 2: the peer
 *
 * A peer counts only if it was not itself recovering when the repair began. Two recovering nodes
 * would then wait for each other, so recovery also ends after repairing from all other owners,
 * whatever their state: no further data exists. Unreachable owners that are no longer members are
 * not awaited.
 *
 * Limitation: an owner that stays down blocks recovery until it returns or is replaced or removed.
 * That makes two failed owners, which is beyond the guarantee.
 */
import type { OwnerGroups } from '../../replication/consistencyLevel.js';
import { GRADE, type Grade } from './repairRecord.js';

export interface RecoveryFacts {
  readonly self: string;
  readonly groups: OwnerGroups;
  /** The best repair from a peer since the loss. */
  readonly gradeOf: (id: string) => Grade;
  /** Whether an owner is not expected to return. */
  readonly isGone: (id: string) => boolean;
}

/** Whether every write that a quorum has acknowledged is recovered, in each group of this node. */
export function hasRecovered({ self, groups, gradeOf, isGone }: RecoveryFacts): boolean {
  return groups.every((group) => {
    if (!group.includes(self)) return true;
    const majority = Math.floor(group.length / 2) + 1;
    const healthy = group.filter((id) => gradeOf(id) === GRADE.fromHealthyPeer).length;
    if (healthy > group.length - majority) return true;
    return group.every((id) => id === self || gradeOf(id) >= GRADE.complete || isGone(id));
  });
}
