/** The figures of each database, for `/v1/stats` and `/metrics`. */
import type { Quota } from '../base/databases.js';
import type { ArenaStats } from '../store/stats.js';
import { type Family, labelled } from './family.js';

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

const FAMILIES = [
  ['orlop_database_keys', 'keys', 'Keys in each database'],
  ['orlop_database_bytes', 'bytes', 'Bytes that count towards the quota of each database'],
  ['orlop_database_quota_bytes', 'quota_bytes', 'The quota of each database; 0 if none'],
  ['orlop_database_evictions_total', 'evicted', 'Values evicted from each database'],
  ['orlop_database_refused_writes_total', 'refused', 'Writes that a quota has refused'],
] as const;

export function databaseFamilies(stats: ArenaStats, quotas: readonly Quota[]): Family[] {
  const sections = databaseSections(stats, quotas);
  return FAMILIES.map(([name, field, help]) => {
    const values = sections.map((section) => [`${section.database}`, section[field]] as const);
    return labelled(name, help, 'database', values);
  });
}
