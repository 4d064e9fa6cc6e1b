/** A node's report on its quotas for the cluster status. Each text follows the node's name. */
import { QUOTA_WARNING_RATIO, type QuotaUsage } from '../base/databases.js';
import { formatSize } from '../base/sizes.js';
import type { DatabaseStats } from '../store/stats.js';

const RECENT_MS = 60_000;

export class QuotaHealth {
  /** By database: its count of refused writes, and when that last changed. */
  readonly #refusals = new Map<number, { readonly count: number; readonly atMs: number }>();

  /** Call every few seconds. */
  observe(databases: readonly Pick<DatabaseStats, 'refused'>[], nowMs: number): void {
    for (const [database, { refused }] of databases.entries()) {
      if (refused !== (this.#refusals.get(database)?.count ?? 0))
        this.#refusals.set(database, { count: refused, atMs: nowMs });
    }
  }

  /**
   * Refusals are only a warning while the quota has room, so that one oversized write does not
   * degrade the cluster, and an issue ends as soon as room is made.
   */
  report(usage: readonly QuotaUsage[], nowMs: number) {
    const quotaIssues: string[] = [];
    const quotaWarnings: string[] = [];
    for (const { database, bytes, usedRatio } of usage) {
      const refusal = this.#refusals.get(database);
      const isAlmostFull = usedRatio > QUOTA_WARNING_RATIO;
      const percent = Math.floor(100 * usedRatio);
      const use = `uses ${percent} % of the quota of database ${database} (${formatSize(bytes)})`;
      if (refusal !== undefined && nowMs - refusal.atMs < RECENT_MS) {
        const list = isAlmostFull ? quotaIssues : quotaWarnings;
        list.push(`${use}, and has refused writes in the last minute`);
      } else if (isAlmostFull) quotaWarnings.push(`${use}, and will refuse writes when it is full`);
    }
    return { quotaIssues, quotaWarnings };
  }
}
