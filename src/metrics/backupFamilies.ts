/** Metrics for scheduled backups. */
import { MS_PER_S } from '../base/durations.js';
import { type Family, prefixed, scalar } from './family.js';
import type { MetricSources } from './snapshot.js';

export const BACKUP_PREFIX = 'orlop_backup_';

export function backupFamilies({ backups, clock }: MetricSources): Family[] {
  const report = backups?.();
  if (report === undefined) return [];
  const { last, dueMs, problem } = report;
  return prefixed(BACKUP_PREFIX, [
    scalar(
      'last_success_timestamp_seconds',
      "Start of the cluster's last scheduled backup, or 0 if there is none",
      (last?.startedMs ?? 0) / MS_PER_S,
    ),
    scalar('last_size_bytes', 'Size of that backup', last?.bytes ?? 0),
    scalar(
      'overdue_seconds',
      'Time since the next backup became due, or 0',
      Math.max(0, clock.nowMs() - dueMs) / MS_PER_S,
    ),
    scalar(
      'failing',
      '1 if this node has failed to take the backup that is due, or to list the target',
      Number(problem !== undefined),
    ),
  ]);
}
