/** Metrics for cross-cluster replication, with one series for each remote cluster. */

import { MS_PER_S } from '../base/durations.js';
import type { RemoteReport } from '../cluster/remote/remoteCluster.js';
import { type Family, perItem, prefixed } from './family.js';

export function remoteFamilies(reports: readonly RemoteReport[]): Family[] {
  if (reports.length === 0) return [];
  const family = perItem('remote', reports, ({ name }) => name);
  return prefixed('orlop_remote_', [
    family('up', '1 if this node is connected to the remote cluster and may resync', (it) =>
      Number(it.connected > 0 && it.state !== 'separated'),
    ),
    family(
      'lag_seconds',
      'Age of the oldest undelivered write or outstanding resync',
      (it) => it.lagMs / MS_PER_S,
    ),
    family('lag_records', 'Writes queued for the slowest remote node', (it) => it.lagRecords),
    family('writes_total', 'Local writes passed to the remote cluster', (it) => it.sentWrites),
    family('whole_values_total', 'Values sent in place of edits', (it) => it.sentWholeValues),
    family('rejected_total', 'Writes that a remote node rejected', (it) => it.rejectedWrites),
    family('resyncs_total', 'Completed resyncs from a remote node', (it) => it.resyncs),
    family('resync_items_total', 'Items and tombstones copied by resync', (it) => it.resyncedItems),
  ]);
}
