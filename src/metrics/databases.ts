/** The figures of each database, for `/v1/stats` and `/metrics`. */
import type { Quota, QuotaUsage } from '../base/databases.js';
import type { ArenaStats } from '../store/stats.js';
import { type Family, perItem, prefixed } from './family.js';

/** Lists database 0, and the others that have a quota, keys or evictions. */
export function databaseSections({ databases }: ArenaStats, quotas: readonly Quota[]) {
  return databases
    .map(({ keys, bytes, evicted, refused }, database) => {
      const { bytes: quota_bytes = 0, mode = 'evict' } =
        quotas.find((quota) => quota.database === database) ?? {};
      return { database, keys, bytes, quota_bytes, mode, evicted, refused };
    })
    .filter(
      ({ database, keys, quota_bytes, evicted }) => !database || keys || quota_bytes || evicted,
    );
}

export function databaseFamilies(
  stats: ArenaStats,
  quotas: readonly Quota[],
  usage: readonly QuotaUsage[],
): Family[] {
  const sections = databaseSections(stats, quotas);
  const family = perItem('database', sections, ({ database }) => `${database}`);
  const ofQuota = perItem('database', usage, ({ database }) => database);
  return prefixed('orlop_database_', [
    family('keys', 'Keys in each database', (it) => it.keys),
    family('bytes', 'Bytes that count towards the quota of each database', (it) => it.bytes),
    family('quota_bytes', 'The quota of each database; 0 if none', (it) => it.quota_bytes),
    ofQuota(
      'quota_used_ratio',
      'Share in use of a quota that refuses writes',
      (it) => it.usedRatio,
    ),
    family('evictions_total', 'Values evicted from each database', (it) => it.evicted),
    family('refused_writes_total', 'Writes that a quota has refused', (it) => it.refused),
  ]);
}
