/**
 * Derives topology changes from member liveness, as a pure function. To avoid duelling proposers
 * only the *controller*, the live in-sync member with the lowest id, proposes them. Two nodes with
 * different views may both act as controller; consensus then orders their changes, and the loser
 * reconciles again. A node that sees no majority proposes nothing, since it may be the one that is
 * partitioned.
 *
 * A member that is down (stopped, dead or never seen) keeps its partitions for `replaceAfterMs`, so
 * a restart moves no data. After that a standby takes over its weight or, without one, the other
 * members share its partitions. A member that is down is also demoted at once, and proposes its
 * own restoration. `resignation.ts` and `successors.ts` remove some stopped members earlier.
 * None of these removes a member that may have the only copy of a write to a durable database.
 *
 * A read-only member, whose disk is full or has failed, is demoted too. It cannot save a proposal,
 * so it is the controller only if all live members are read-only.
 */

import { needsCastingVote } from '../../topology/castingVote.js';
import type { Change } from '../../topology/change.js';
import { mayHaveOnlyCopy } from '../../topology/replicaSets.js';
import {
  isDraining,
  isMajorityIn,
  type Member,
  membersOf,
  ownersIn,
  type Topology,
} from '../../topology/topology.js';
import { overdueVersion } from '../../topology/versions.js';

/** A member's state according to gossip. */
export interface Liveness {
  readonly state: 'alive' | 'suspect' | 'dead' | 'left';
  /** When the state last changed, on the monotonic clock. */
  readonly sinceMs: number;
  /** Whether the member last reported that its disk keeps it from taking writes. */
  readonly isReadOnly?: boolean;
}

export interface ReconcilePolicy {
  /** How long a member may be down before it is replaced. */
  readonly replaceAfterMs: number;
  /** Whether a live member has restarted without its state, and has not been readmitted. */
  readonly hasLostState?: ((id: string) => boolean) | undefined;
  /** The source of `Liveness.isReadOnly`. */
  readonly isReadOnly?: ((id: string) => boolean) | undefined;
}

/** Liveness by member id. Members that gossip has not seen yet are absent. */
export type LivenessMap = ReadonlyMap<string, Liveness>;

/**
 * Members that fail together are declared dead one by one. A demotion waits this long for those
 * that are still suspect, because no hand-over could end without their demotion either.
 */
const BATCH_MS = 1_500;

const isAlive = (liveness: LivenessMap, id: string): boolean => {
  const state = liveness.get(id)?.state;
  return state === 'alive' || state === 'suspect';
};

const isReadOnly = (liveness: LivenessMap, { id }: Member): boolean =>
  liveness.get(id)?.isReadOnly === true;

/** The id of the controller according to this view of liveness. */
export function controllerOf(topology: Topology, liveness: LivenessMap): string | undefined {
  const alive = topology.target.members.filter((member) => isAlive(liveness, member.id));
  const writable = alive.filter((member) => !isReadOnly(liveness, member));
  // A demoted member has been away, and may still take others for dead.
  return (writable.find(({ demoted }) => !demoted) ?? writable[0] ?? alive[0])?.id;
}

/** Suspects do not count: an isolated node suspects the others for long before they are dead. */
export function reachesMajority(topology: Topology, liveness: LivenessMap): boolean {
  return isMajorityIn(topology, (id) => liveness.get(id)?.state === 'alive');
}

const isDown = (liveness: LivenessMap, { id }: Member): boolean => {
  const state = liveness.get(id)?.state;
  return state === 'dead' || state === 'left';
};

/** Whether a member that is down may have the only copy of a write to a durable database. */
export function mustStay(topology: Topology, id: string, liveness: LivenessMap): boolean {
  return mayHaveOnlyCopy(topology, id, (other) => liveness.get(other)?.state === 'alive');
}

/**
 * Replaces each lost member with a standby while there are any, and removes the rest. No member is
 * removed if fewer than `minOwners` owners would remain: no node could take over its replicas, and
 * a smaller cluster tolerates fewer failures.
 */
function replacements(
  lost: readonly Member[],
  standbys: readonly Member[],
  minOwners: number,
  ownerCount: number,
): Change[] {
  const available = [...standbys];
  return lost.flatMap(({ id, weight }): Change[] => {
    const member = weight > 0 ? available.shift() : undefined;
    if (member !== undefined) return [{ kind: 'replace', id, member: { ...member, weight } }];
    return ownerCount >= minOwners ? [{ kind: 'remove', id }] : [];
  });
}

/** A read-only member still serves reads, so it keeps its roles if it may be a key's last owner. */
function demotions(
  members: readonly Member[],
  replicas: number,
  liveness: LivenessMap,
  nowMs: number,
  policy: ReconcilePolicy,
): Change[] {
  const owners = ownersIn({ members });
  const impaired = owners.filter(
    (member) => member.demoted || isDown(liveness, member) || isReadOnly(liveness, member),
  );
  const hasSuccessors = impaired.length < Math.min(replicas, owners.length);
  const failed = members.filter((member) => {
    const { id, demoted } = member;
    const isGone = isDown(liveness, member) || policy.hasLostState?.(id) === true;
    const hasFailed = isGone || (hasSuccessors && isReadOnly(liveness, member));
    return hasFailed && !demoted;
  });
  const isSuspect = ({ id, demoted }: Member): boolean =>
    !demoted && liveness.get(id)?.state === 'suspect' && !failed.some((it) => it.id === id);
  const isRecent = ({ id }: Member): boolean => nowMs - (liveness.get(id)?.sinceMs ?? 0) < BATCH_MS;
  if (failed.every(isRecent) && members.some(isSuspect)) return [];
  return failed.length === 0 ? [] : [{ kind: 'demote', ids: failed.map(({ id }) => id) }];
}

/**
 * The changes that node `self` should propose now. Empty unless it is the controller and a majority
 * of the members is alive.
 */
export function reconcile(
  self: string,
  topology: Topology,
  liveness: LivenessMap,
  nowMs: number,
  policy: ReconcilePolicy,
): Change[] {
  const seesMajority = isMajorityIn(topology, (id) => isAlive(liveness, id));
  if (controllerOf(topology, liveness) !== self || !seesMajority) return [];
  const { members, replicas } = topology.target;
  const alive = members.filter((member) => isAlive(liveness, member.id));
  const stateAgeMs = ({ id }: Member): number => nowMs - (liveness.get(id)?.sinceMs ?? nowMs);
  const down = members.filter((member) => isDown(liveness, member));
  const lost = down.filter(
    (member) =>
      stateAgeMs(member) >= policy.replaceAfterMs && !mustStay(topology, member.id, liveness),
  );
  // A member that is handing over its partitions may be about to leave.
  const standbys = alive.filter(({ id, weight }) => weight === 0 && !isDraining(topology, id));
  const ownerCount = members.filter((member) => member.weight > 0 && !lost.includes(member)).length;
  const copiesInPlace = Math.min(replicas, topology.previous?.replicas ?? replicas);
  const clusterVersion = overdueVersion(topology);
  const { version } = topology;
  return [
    ...(needsCastingVote(topology) ? [{ kind: 'advance', version } as const] : []),
    ...demotions(membersOf(topology), copiesInPlace, liveness, nowMs, policy),
    ...replacements(lost, standbys, replicas, ownerCount),
    ...(clusterVersion === undefined ? [] : [{ kind: 'raiseVersion', clusterVersion } as const]),
  ];
}
