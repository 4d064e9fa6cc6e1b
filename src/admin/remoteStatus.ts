/** Combines the nodes' reports on the remote clusters for the cluster status. */

import { databasesIn } from '../base/databases.js';
import { MS_PER_S } from '../base/durations.js';
import type { RemoteReport } from '../cluster/remote/remoteCluster.js';
import type { StatusRemote } from '../protocol/http/clusterDocuments.js';
import { REMOTE_STATES } from '../protocol/remoteStates.js';
import { followingOf, type Topology } from '../topology/topology.js';

/** Validates a report from a peer. */
export function isRemoteReport(value: unknown): value is RemoteReport {
  const report = (value ?? {}) as Partial<RemoteReport>;
  const { name, state, members, connected, lagRecords, lagMs, contact } = report;
  return (
    typeof name === 'string' &&
    REMOTE_STATES.some((known) => known === state) &&
    [members, connected, lagRecords, lagMs].every(Number.isFinite) &&
    (contact === undefined ||
      (typeof contact?.clusterId === 'string' && Number.isFinite(contact.timeMs)))
  );
}

/** One entry for each remote cluster that any node has, as the worst placed node sees it. */
export function statusRemotesOf(
  reports: readonly RemoteReport[],
  topology?: Topology,
): StatusRemote[] {
  const names = [...new Set(reports.map(({ name }) => name))].sort();
  return names.map((name) => {
    const own = reports.filter((report) => report.name === name);
    const worst = REMOTE_STATES.findLast((known) => own.some(({ state }) => state === known));
    const followed = databasesIn(followingOf(topology, name));
    return {
      name,
      state: worst ?? 'disconnected',
      nodes: Math.max(...own.map(({ members }) => members)),
      connected_nodes: Math.min(...own.map(({ connected }) => connected)),
      lag_records: own.reduce((sum, { lagRecords }) => sum + lagRecords, 0),
      lag_seconds: Math.round(Math.max(...own.map(({ lagMs }) => lagMs))) / MS_PER_S,
      ...(followed.length > 0 && { followed_databases: followed }),
    };
  });
}
