/** Metrics for scheduled backups. */
import { MS_PER_S } from '../base/durations.js';
import { type Family, prefixed, scalar } from './family.js';
import type { MetricSources } from './snapshot.js';

export const BACKUP_PREFIX = 'orlop_backup_';

export function backupFamilies({ backups, clock }: MetricSources): Family[] {
  const report = backups?.();
  if (report === undefined) return [];
  const { last, dueMs, problem } = report;
  // A node that has just started knows no backup yet, and a time of 0 would look like an old one.
  const ifKnown = (family: Family): Family => (last ? family : { ...family, samples: [] });
  const ofLast = [
    scalar(
      'last_success_timestamp_seconds',
      "Start of the cluster's last scheduled backup",
      (last?.startedMs ?? 0) / MS_PER_S,
    ),
    scalar('last_size_bytes', 'Size of that backup', last?.bytes ?? 0),
  ];
  return prefixed(BACKUP_PREFIX, [
    ...ofLast.map(ifKnown),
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
