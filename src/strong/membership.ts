/**
 * Moves a Raft group towards the voters that the topology wants, one server at a time: add a
 * learner, promote it once it has caught up, remove a voter. Pure functions for the leader.
 *
 * A voter that has left the topology is removed first, and none is removed unless a majority of the
 * rest responds. A leader never removes itself, but hands over first.
 */
import type { Configuration } from './raft/types.js';

/** A group as its leader sees it. All ids are Raft ids. */
export interface GroupView {
  readonly leader: string;
  readonly configuration: Configuration;
  /** The servers that should vote, the preferred leader first. */
  readonly wanted: readonly string[];
  /** Whether a server has responded recently. True for the leader. */
  isActive(id: string): boolean;
  /** Whether an active server has nearly all committed entries. */
  isCaughtUp(id: string): boolean;
  /** Whether a server has left the cluster or lost its state, and so cannot vote again. */
  isGone(id: string): boolean;
  isStopping(id: string): boolean;
}

const without = (ids: readonly string[], removed: string): string[] =>
  ids.filter((id) => id !== removed);

/** The next membership change, if any. */
export function nextConfiguration(group: GroupView): Configuration | undefined {
  const { wanted, leader } = group;
  const { voters, learners } = group.configuration;
  const surplus = voters.filter((id) => {
    if (id === leader || wanted.includes(id)) return false;
    const rest = without(voters, id);
    const keepsMajority = 2 * rest.filter(group.isActive).length > rest.length;
    // A voter that works stays until its successor votes. One that is gone goes first, because it
    // would count against the larger majority.
    return keepsMajority && (group.isGone(id) || voters.length > wanted.length);
  });
  const removed = surplus.find((id) => !group.isActive(id)) ?? surplus[0];
  if (removed !== undefined) return { voters: without(voters, removed), learners };
  const promoted = learners.find((id) => wanted.includes(id) && group.isCaughtUp(id));
  if (promoted !== undefined)
    return { voters: [...voters, promoted], learners: without(learners, promoted) };
  // Learners have no part in any majority, so several can change at once.
  const missing = wanted.filter((id) => !voters.includes(id));
  const isSame = missing.length === learners.length && missing.every((id) => learners.includes(id));
  return isSame ? undefined : { voters, learners: missing };
}

/**
 * The voter to hand the leadership to: the first wanted one that is able to lead. Unless the leader
 * `mustStepDown`, only one that comes before the leader in that order.
 */
export function nextLeader(group: GroupView, mustStepDown: boolean): string | undefined {
  const { wanted, leader, configuration } = group;
  const rank = mustStepDown ? -1 : wanted.indexOf(leader);
  const fallback = mustStepDown ? configuration.voters : [];
  return [...(rank < 0 ? wanted : wanted.slice(0, rank)), ...fallback].find((id) => {
    const isOtherVoter = id !== leader && configuration.voters.includes(id);
    return isOtherVoter && group.isCaughtUp(id) && !group.isStopping(id) && !group.isGone(id);
  });
}
