/**
 * Chooses the members to demote so that those in sync can all reach each other: a greedy vertex
 * cover of the broken links. A hand-over needs that, because every in-sync member delivers its
 * writes to every other, and so does a durable database, whose master needs a quorum.
 *
 * Both ends stay in sync where a demotion would leave keys without a master or lose their writes.
 *
 * The choice is stable. Only a broken link between two in-sync members demotes one, and a member is
 * restored only without such a link (`roleState.ts`). So a lasting fault moves no role twice.
 */
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { BrokenLink } from '../membership/linkMonitor.js';

/**
 * `canServe`: whether a member is alive and can take writes. Unless the list of links `isComplete`,
 * the first node to report would look worst, so only those that reach no majority are chosen.
 */
export function unreachableMembers(
  view: ClusterView,
  links: readonly BrokenLink[],
  isComplete: boolean,
  canServe: (id: string) => boolean,
): string[] {
  const cutFrom = new Map<string, Set<string>>();
  const unreachedBy = new Map<string, number>();
  for (const { from, to } of links) {
    cutFrom.set(from, (cutFrom.get(from) ?? new Set()).add(to));
    cutFrom.set(to, (cutFrom.get(to) ?? new Set()).add(from));
    unreachedBy.set(to, (unreachedBy.get(to) ?? 0) + 1);
  }
  const chosen: string[] = [];
  const keepsRoles = (id: string): boolean =>
    view.isInSync(id) && canServe(id) && !chosen.includes(id);
  const reachesMajority = (id: string): boolean =>
    view.isMajority((other) => view.isAlive(other) && !cutFrom.get(id)?.has(other));
  // Clients cannot reach a node that its peers cannot reach, so of two equal ends that one goes.
  const worstFirst = [...cutFrom].sort(
    ([a, cutA], [b, cutB]) =>
      cutB.size - cutA.size ||
      (unreachedBy.get(b) ?? 0) - (unreachedBy.get(a) ?? 0) ||
      (a < b ? 1 : -1),
  );
  const groups = links.length === 0 ? [] : view.distinctHolders();
  for (const [id, others] of worstFirst) {
    if (!isComplete && reachesMajority(id)) continue;
    // Without a majority, the other end could not do the work either.
    if (!keepsRoles(id) || ![...others].some((it) => keepsRoles(it) && reachesMajority(it)))
      continue;
    const hasSuccessors = groups.every(
      (owners) =>
        !owners.some((owner) => owner.id === id) ||
        owners.some((owner) => owner.id !== id && keepsRoles(owner.id)),
    );
    // Of two owners, the second could get the writes of the first from no other. Both ends of such
    // a link keep their keys, which they serve through a third node.
    const hasOnlyCopy = (owners: readonly Member[]): boolean =>
      owners.length === 2 &&
      links.some(
        ({ from, to }) => from === id && owners.every((it) => it.id === from || it.id === to),
      );
    if (hasSuccessors && !(reachesMajority(id) && groups.some(hasOnlyCopy))) chosen.push(id);
  }
  return chosen;
}
