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

/** The peers that a node has repaired from since it lost its data. */
export class RecoveryQuorum {
  readonly #repairedFrom = new Set<string>();
  readonly #healthy = new Set<string>();

  /** Records a completed repair. `healthy` is false if the peer was recovering when it began. */
  onRepaired(id: string, healthy: boolean): void {
    this.#repairedFrom.add(id);
    if (healthy) this.#healthy.add(id);
  }

  /**
   * Whether every quorum-acknowledged write has been recovered, for each owner group that includes
   * `self`. `isGone` identifies owners that are not expected to return.
   */
  isComplete(self: string, groups: OwnerGroups, isGone: (id: string) => boolean): boolean {
    return groups.every((group) => {
      if (!group.includes(self)) return true;
      const majority = Math.floor(group.length / 2) + 1;
      const healthy = group.filter((id) => this.#healthy.has(id)).length;
      if (healthy > group.length - majority) return true;
      return group.every((id) => id === self || this.#repairedFrom.has(id) || isGone(id));
    });
  }
}
