/**
 * Answers whether this node has caught up. It records why the node may lack writes, and the repairs
 * that it has made. A *gap* is the time since which it may lack them, and a repair that began later
 * *closes* it for that peer. No repair is ever removed, because a newer gap outdates it.
 *
 *   gap            opened by                                   closed by
 *   absence        a start, a pause, a minority, a demotion    `hasCaughtUp`
 *   formerMaster   a master that could not deliver its writes  a repair from a peer that has them
 *   lostData       a crash, or an empty start                  `hasRecovered`
 *   unasked        a member that has failed with its hints     its report to `forgetting.ts`
 *
 * The gates watch for the events that open gaps, and publish the answers to all threads as the
 * flags of `ReplicaState`. A repair includes forgetting, so it also covers evicted writes.
 * Times are monotonic unless they are said to be Unix times.
 */
import type { ClusterView } from '../../../topology/view.js';
import type { LinkMonitor } from '../../membership/linkMonitor.js';
import type { OwnerGroups } from '../../replication/consistencyLevel.js';

/** For this long after a start or an absence, gossip may not have discovered all live members. */
export const DISCOVERY_MS = 15_000;

export interface Repair {
  readonly beganMs: number;
  /** False if it has deferred writes with future timestamps, which may take hours. */
  readonly hasAll: boolean;
  readonly wasPeerRecovering: boolean;
}

/** How much a peer has given this node. Each grade includes those before it. */
export const GRADE = { none: 0, fetched: 1, complete: 2, fromHealthyPeer: 3 } as const;
export type Grade = (typeof GRADE)[keyof typeof GRADE];

function gradeOf({ hasAll, wasPeerRecovering }: Repair): Grade {
  if (!hasAll) return GRADE.fetched;
  return wasPeerRecovering ? GRADE.complete : GRADE.fromHealthyPeer;
}

export class RepairRecord {
  absenceMs = 0;
  /** A loss before the start is older than every repair. */
  lostDataMs = Number.NEGATIVE_INFINITY;
  /** The repairs that must precede taking over keys of a former master, by the peer to ask. */
  readonly formerMasterMs = new Map<string, number>();
  /** By member, the Unix time up to which it may have made writes that this node has not seen. */
  readonly unaskedMs = new Map<string, number>();
  /** By peer and grade, when the last such repair began. */
  readonly #beganMs = new Map<string, Map<Grade, number>>();

  add(id: string, repair: Repair): void {
    const byGrade = this.#beganMs.get(id) ?? new Map<Grade, number>();
    this.#beganMs.set(id, byGrade.set(gradeOf(repair), repair.beganMs));
    if (this.gradeSince(id, this.formerMasterMs.get(id) ?? 0)) this.formerMasterMs.delete(id);
  }

  /** The best repair from a peer that closes a gap. */
  gradeSince(id: string, gapMs: number): Grade {
    let best: Grade = GRADE.none;
    for (const [grade, beganMs] of this.#beganMs.get(id) ?? [])
      if (beganMs >= gapMs && grade > best) best = grade;
    return best;
  }

  /** Whether this node has repaired from a peer since its last absence. */
  hasRepairedFrom(id: string): boolean {
    return this.gradeSince(id, this.absenceMs) !== GRADE.none;
  }

  /** Whether this node has repaired, since its last absence, from each peer that it can expect. */
  hasCaughtUp(view: ClusterView, links: Pick<LinkMonitor, 'isBroken'>, nowMs: number): boolean {
    const isDiscovering = nowMs - this.absenceMs < DISCOVERY_MS;
    return view.peerIds.every((id) => {
      // A demoted member behind a broken link is like one that is down.
      if (!view.isInSync(id))
        return this.hasRepairedFrom(id) || !view.isAlive(id) || links.isBroken(view.self, id);
      if (links.isBroken(view.self, id) && !view.sharesKeysWith(id)) return true;
      // A demoted node goes on missing the writes of a master that cannot reach it.
      if (view.isDemoted && links.isBroken(id, view.self)) return false;
      return this.hasRepairedFrom(id) || !(isDiscovering || view.isAlive(id));
    });
  }
}

export interface RecoveryFacts {
  readonly self: string;
  readonly groups: OwnerGroups;
  /** The best repair from a peer since the loss. */
  readonly gradeOf: (id: string) => Grade;
  /** Whether an owner is not expected to return. */
  readonly isGone: (id: string) => boolean;
}

/**
 * Whether a node that lost its data has repaired from enough owners to serve quorum reads.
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
export function hasRecovered({ self, groups, gradeOf, isGone }: RecoveryFacts): boolean {
  return groups.every((group) => {
    if (!group.includes(self)) return true;
    const majority = Math.floor(group.length / 2) + 1;
    const healthy = group.filter((id) => gradeOf(id) === GRADE.fromHealthyPeer).length;
    if (healthy > group.length - majority) return true;
    return group.every((id) => id === self || gradeOf(id) >= GRADE.complete || isGone(id));
  });
}
