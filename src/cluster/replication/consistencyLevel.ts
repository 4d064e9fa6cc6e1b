/**
 * Decides whether enough replicas have responded for a consistency level. Only owners in the
 * topology count, never hints or stand-ins (a strict quorum). A migrating partition has two owner
 * groups and needs a majority of each, so its quorums intersect those of either group alone.
 *
 * With quorum writes and quorum reads, a read sees every write acknowledged before it began. This
 * is not linearizability; docs/guarantees.md lists the guarantees.
 */
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';

/** A partition's owner ids: one group, or two during a migration. */
export type OwnerGroups = readonly (readonly string[])[];

export type QuorumStatus = 'pending' | 'reached' | 'impossible';

function requiredAcks(group: readonly string[], level: ConsistencyLevel): number {
  if (level === 'all') return group.length;
  return level === 'quorum' ? Math.floor(group.length / 2) + 1 : 1;
}

/** Whether the owners for which `has` returns true satisfy `level`. */
export function isLevelMet(
  owners: OwnerGroups,
  level: ConsistencyLevel,
  has: (id: string) => boolean,
): boolean {
  const groups = level === 'one' ? [owners.flat()] : owners;
  return groups.every((group) => {
    let acks = 0;
    for (const id of group) if (has(id)) acks++;
    return acks >= requiredAcks(group, level);
  });
}

/** Counts the replicas' responses to one request. */
export class QuorumTracker {
  readonly #groups: OwnerGroups;
  readonly #level: ConsistencyLevel;
  readonly #acked = new Set<string>();
  readonly #failed = new Set<string>();

  /** `owners` must contain at least one non-empty group. */
  constructor(owners: OwnerGroups, level: ConsistencyLevel) {
    this.#groups = owners;
    this.#level = level;
  }

  /** Records a success. Duplicates and non-owners have no effect. */
  acknowledge(id: string): QuorumStatus {
    this.#acked.add(id);
    this.#failed.delete(id);
    return this.status;
  }

  /** Records that an owner rejected the request or is unreachable. */
  fail(id: string): QuorumStatus {
    if (!this.#acked.has(id)) this.#failed.add(id);
    return this.status;
  }

  get status(): QuorumStatus {
    if (isLevelMet(this.#groups, this.#level, (id) => this.#acked.has(id))) return 'reached';
    const isPossible = isLevelMet(this.#groups, this.#level, (id) => !this.#failed.has(id));
    return isPossible ? 'pending' : 'impossible';
  }
}
