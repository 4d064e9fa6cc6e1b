/**
 * Which owners of a partition serve writes and reads under each replication strategy. Owners are in
 * placement order, with demoted owners last.
 *
 *   multi-master      writes: any            reads: any
 *   primary-replica   writes: the first      reads: any in-sync owner
 *   chain             writes: the first      reads: the last in-sync owner
 *
 * A demoted owner was down, so its data may have diverged from its successors'. It is no master,
 * and with primaries has no role at all, until a topology change restores it.
 */
import type { Member, Strategy } from './topology.js';

/** The kind of access an owner serves. */
export type Role = 'write' | 'read';

/** Whether the strategy gives each partition a primary. */
export function hasPrimaries(strategy: Strategy | undefined): boolean {
  return strategy !== undefined && strategy !== 'multi-master';
}

/** The owners that are not demoted, in order. */
export function inSyncOwners(owners: readonly Member[]): readonly Member[] {
  return owners.some(({ demoted }) => demoted) ? owners.filter(({ demoted }) => !demoted) : owners;
}

/** The in-sync owners or, if all are demoted, the one that was demoted last. */
export function lastInSync(owners: readonly Member[]): readonly Member[] {
  const inSync = inSyncOwners(owners);
  if (inSync.length > 0) return inSync;
  return [...owners].sort((a, b) => (b.demotedAt ?? 0) - (a.demotedAt ?? 0)).slice(0, 1);
}

/** The owners that serve a role, in preference order; may be empty. */
export function ownersFor(
  role: Role,
  strategy: Strategy,
  owners: readonly Member[],
): readonly Member[] {
  if (strategy === 'multi-master') return owners;
  const inSync = inSyncOwners(owners);
  if (role === 'write') return inSync.slice(0, 1);
  return strategy === 'chain' ? inSync.slice(-1) : inSync;
}
