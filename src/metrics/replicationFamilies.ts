/** Metrics for replication lag, hinted handoff, anti-entropy repair, cleanup and clock skew. */

import { MS_PER_S } from '../base/durations.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { DataPlane } from '../cluster/dataPlane.js';
import type { PeerLag } from '../cluster/replication/peerLag.js';
import type { ReplicationProgress } from '../cluster/shared/replicationProgress.js';
import { type Family, perItem, prefixed, scalar } from './family.js';

/** Clock skew relative to the peers, and the recovery state of this replica. */
export function clockFamilies({ clocks, replicaState }: ReplicationProgress): Family[] {
  return [
    scalar(
      'orlop_clock_skew_seconds',
      'Offset of the local clock from the median of the peers; positive if ahead',
      clocks.skewMs / 1000,
    ),
    scalar(
      'orlop_clock_skew_exceeded',
      '1 if the clock skew exceeds max-skew and writes are rejected',
      clocks.isSkewExceeded ? 1 : 0,
    ),
    scalar(
      'orlop_replication_future_writes_rejected_total',
      'Replicated writes rejected because their timestamp is too far in the future',
      clocks.futureWritesRejected,
    ),
    scalar(
      'orlop_replica_recovering',
      '1 if this replica may have lost writes and does not count for quorum reads',
      replicaState.isRecovering ? 1 : 0,
    ),
  ];
}

function peerFamilies(lags: readonly PeerLag[]): Family[] {
  const byPeer = perItem('peer', lags, ({ id }) => id);
  return prefixed('orlop_replication_', [
    byPeer('lag_records', 'Writes that the peer has not acknowledged', (it) => it.records),
    byPeer('lag_seconds', 'Age of the oldest unacknowledged write', (it) => it.ageMs / MS_PER_S),
    byPeer('connected', '1 if the peer is connected', (it) => +it.connected),
    byPeer('hints', 'Hints stored for the peer', (it) => it.hints),
    byPeer('hint_bytes', 'Bytes of hints stored for the peer', (it) => it.hintBytes),
    byPeer('edits_total', 'Edits and renewals sent to the peer', (it) => it.sentEdits),
    byPeer('whole_values_total', 'Values sent in place of edits', (it) => it.sentWholeValues),
  ]);
}

function progressFamilies({ repairs }: DataPlane): Family[] {
  const { progress } = repairs.operations;
  const activities = [
    { name: 'catch_up', ...progress.of('catchUp') },
    { name: 'migration', ...progress.of('migration') },
  ];
  const byActivity = perItem('activity', activities, ({ name }) => name);
  return prefixed('orlop_repair_', [
    byActivity(
      'remaining_ratio',
      'Share of the transfer to this node that is left; 0 if there is none',
      ({ share = 1 }) => 1 - share,
    ),
    byActivity(
      'remaining_seconds',
      'Estimated time left for the transfer to this node; 0 if unknown',
      ({ remainingMs = 0 }) => remainingMs / MS_PER_S,
    ),
  ]);
}

export function replicationFamilies({ data, links }: ClusterNode): Family[] {
  const { runs, equal, slots, keys, items, itemBytes, digestBytes } = data.repairs.stats;
  const { trees, examinedKeys, busyMs } = data.repairs.stats;
  const { dropped, handedOver, kept } = data.cleanup.stats;
  const byCause = perItem('cause', data.doubts.stats, ({ cause }) => cause);
  const { sent, copied } = data.notifier.stats;
  const { waitingPartitions = 0, laggingOwners = 0 } = data.durable?.status() ?? {};
  return [
    ...peerFamilies(data.replicator.lags()),
    ...progressFamilies(data),
    scalar(
      'orlop_cluster_broken_links',
      'Live members that do not respond over TCP',
      links.failures.size,
    ),
    ...prefixed('orlop_replication_durable_', [
      scalar(
        'waiting_partitions',
        'Durable partitions of this master that take no writes',
        waitingPartitions,
      ),
      scalar(
        'lagging_owners',
        'Owners of its durable partitions that are down or catching up',
        laggingOwners,
      ),
    ]),
    ...prefixed('orlop_repair_', [
      scalar('runs_total', 'Anti-entropy repair sessions completed', runs),
      scalar('equal_total', 'Repair sessions that found no differences', equal),
      scalar('slots_total', 'Slots that differed during repair', slots),
      scalar('keys_total', 'Keys compared during repair', keys),
      scalar('items_total', 'Items and tombstones received by repair', items),
      scalar('item_bytes_total', 'Bytes of items received by repair', itemBytes),
      byCause('doubt_walks_total', 'Completed walks over keys in doubt', (it) => it.walks),
      byCause('doubt_dropped_total', 'Keys in doubt that were dropped', (it) => it.dropped),
      scalar('read_notices_total', 'Reads of which another owner was notified', sent),
      scalar(
        'read_copies_total',
        'Items in use that were sent to an owner that lacked them',
        copied,
      ),
      scalar('digest_bytes_total', 'Bytes of digests requested and received', digestBytes),
      scalar('trees_total', 'Hash trees built, each by a walk over all keys', trees),
      scalar(
        'examined_keys_total',
        'Items that repair has looked at, here or at a peer',
        examinedKeys,
      ),
      scalar('seconds_total', 'Time that repair has spent on walks, without pauses', busyMs / 1000),
    ]),
    ...prefixed('orlop_cleanup_', [
      scalar('dropped_total', 'Unowned items dropped by cleanup', dropped),
      scalar(
        'handed_over_total',
        'Unowned items sent to an owner before being dropped',
        handedOver,
      ),
      scalar('kept_total', 'Unowned items kept because no owner confirmed them', kept),
    ]),
  ];
}
