/**
 * Neither of two members is more than half. So one of them, the *holder*, gets the casting vote:
 * it is a majority by itself, and the other is none without it (`isMajorityIn`).
 *
 * The majorities of two consecutive topologies then need not have a member in common. These rules
 * keep two sides from editing all the same:
 *
 * - The holder learns a topology in the step in which it accepts it (`consensus.ts`), so it never
 *   uses a vote that it has passed on.
 * - Two members without a holder choose one together, after any third member has gone. Both then
 *   know that they are a pair, and neither grants a lease to that third member.
 * - A member that learns of a change of the pair or the holder waits for the leases that may have
 *   been granted without it (`masterLease.ts`).
 *
 * A holder that is demoted passes the vote on, so the other can go on after an orderly stop.
 */
import { invariant } from '../base/invariant.js';
import { idsOf, isOwnerIn, type Member, membersOf, type Topology } from './topology.js';
import { hasFeature } from './versions.js';

function isPair(topology: Topology): boolean {
  const hasTwo = topology.target.members.length === 2 && membersOf(topology).length === 2;
  return hasTwo && hasFeature(topology, 'castingVote');
}

export function needsCastingVote(topology: Topology): boolean {
  return topology.castingVote === undefined && isPair(topology);
}

/** Prefers a member that is in sync, then one that has keys, and then the `incumbent`. */
function chooseHolder({ target, previous = target }: Topology, incumbent?: string): string {
  const rankOf = ({ id, demoted }: Member): number =>
    (demoted ? 0 : 4) + (isOwnerIn(previous, id) ? 2 : 0) + (id === incumbent ? 1 : 0);
  const [first, second] = target.members as [Member, Member];
  return (rankOf(second) > rankOf(first) ? second : first).id;
}

/** Chooses a holder if there should be one. All members must take part in deciding the result. */
export function withFirstHolder(topology: Topology): Topology {
  if (!needsCastingVote(topology)) return topology;
  return { ...topology, castingVote: chooseHolder(topology) };
}

/** Keeps, moves or ends the vote in `next`, which follows `before`. */
export function withCastingVote(before: Topology, next: Topology): Topology {
  const { castingVote: _, ...rest } = next;
  const [first, ...others] = before.target.members;
  const decider = others.length === 0 ? first?.id : before.castingVote;
  if (!isPair(next)) return rest;
  if (decider === undefined) return next;
  const pair = idsOf(next.target.members);
  if (!membersOf(before).every(({ id }) => pair.includes(id))) return rest;
  return { ...rest, castingVote: chooseHolder(next, decider) };
}

/** Asserts that a holder in `next` has not been chosen behind the back of any majority. */
export function checkCastingVote(before: Topology, next: Topology): void {
  if (next.castingVote === undefined) return;
  const pair = idsOf(next.target.members);
  invariant(
    isPair(next) && hasFeature(before, 'castingVote'),
    'only two members that both know the casting vote have one',
  );
  invariant(
    membersOf(before).every(({ id }) => pair.includes(id)),
    'a casting vote begins only after all other members have gone',
  );
}
