/** The part of the cluster status that is about scheduled backups. */
import type { StatusBackups } from '../protocol/http/clusterDocuments.js';
import type { BackupReport, NodeStats } from './nodeStatsSchemas.js';

type Stats = ReadonlyMap<string, NodeStats>;

const isoOf = (timeMs: number): string => new Date(timeMs).toISOString();

function reportsOf(stats: Stats): (BackupReport & { readonly id: string })[] {
  const reports = [...stats].flatMap(([id, { backups }]) => (backups ? [{ ...backups, id }] : []));
  return reports.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Undefined if no node has a target. */
export function statusBackupsOf(stats: Stats): StatusBackups | undefined {
  const reports = reportsOf(stats);
  if (reports.length === 0) return undefined;
  const [last] = reports.flatMap((it) => it.last ?? []).sort((a, b) => b.startedMs - a.startedMs);
  // A node that has not heard of the last backup yet still waits for it.
  const times = reports.map(({ dueMs }) => dueMs);
  const pending = times.filter((dueMs) => dueMs > (last?.startedMs ?? 0));
  const runningOn = reports.find(({ state }) => state === 'running')?.id;
  return {
    ...(last && {
      last_success: isoOf(last.startedMs),
      location: last.location,
      bytes: last.bytes,
    }),
    next: isoOf(Math.min(...pending, Math.max(...times))),
    ...(runningOn !== undefined && { running_on: runningOn }),
    failing: reports.some(({ problem }) => problem !== undefined),
  };
}

/** They leave the health alone, so that a broken target does not stop a rolling restart. */
export function backupWarnings({ stats }: { readonly stats: Stats }): string[] {
  return reportsOf(stats).flatMap(({ id, problem }) =>
    problem === undefined ? [] : `${id} cannot take the scheduled backup: ${problem}`,
  );
}
