/**
 * The replication strategies, and the owners of a partition that serve writes and reads under each.
 * Owners are in placement order, with demoted owners last.
 *
 * A strategy says where requests run and what a write waits for. Replication, failover and repair
 * are the same under all of them.
 */
import type { Member, Strategy } from './topology.js';

/** The kind of access an owner serves. */
export type Role = 'write' | 'read';

export interface StrategyRules {
  /** Where a blind write may run. An edit always needs the master. */
  readonly writes: 'anyOwner' | 'master';
  /** Where a read may run. The *tail* is the last owner that is in sync. */
  readonly reads: 'anyOwner' | 'inSync' | 'tail';
  /** Whether a write waits as its consistency level says, or for all owners that are in sync. */
  readonly acks: 'level' | 'allInSync';
}

const STRATEGY_RULES: Readonly<Record<Strategy, StrategyRules>> = {
  'multi-master': { writes: 'anyOwner', reads: 'anyOwner', acks: 'level' },
  'primary-replica': { writes: 'master', reads: 'inSync', acks: 'level' },
  chain: { writes: 'master', reads: 'tail', acks: 'allInSync' },
};

/** Without a topology there is no strategy, and the default applies. */
export function rulesOf(strategy: Strategy = 'multi-master'): StrategyRules {
  return STRATEGY_RULES[strategy];
}

/** Whether only a key's master takes its writes. Such a master is also called its *primary*. */
export function hasPrimaries(strategy: Strategy | undefined): boolean {
  return rulesOf(strategy).writes === 'master';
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
  const { writes, reads } = rulesOf(strategy);
  const rule = role === 'write' ? writes : reads;
  if (rule === 'anyOwner') return owners;
  const inSync = inSyncOwners(owners);
  if (rule === 'master') return inSync.slice(0, 1);
  return rule === 'tail' ? inSync.slice(-1) : inSync;
}
