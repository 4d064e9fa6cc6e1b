/** Metrics for replication lag, hinted handoff, anti-entropy repair, cleanup and clock skew. */
import type { PeerLag } from '../cluster/replication/peerLag.js';
import { type Family, labelled, scalar } from './family.js';
import type { MetricSources, PeersSource } from './snapshot.js';

const MS_PER_S = 1000;

/** Clock skew relative to the peers, and the recovery state of this replica. */
export function clockFamilies(clocks: NonNullable<MetricSources['clocks']>): Family[] {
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
      clocks.replicaState.isRecovering ? 1 : 0,
    ),
  ];
}

export function replicationFamilies(peers: PeersSource): Family[] {
  const all = peers.lags();
  const byPeer = (name: string, help: string, read: (lag: PeerLag) => number): Family =>
    labelled(
      `orlop_replication_${name}`,
      help,
      'peer',
      all.map((lag) => [lag.id, read(lag)]),
    );
  const { runs, equal, slots, keys, items, itemBytes, digestBytes } = peers.repairs.stats;
  const { dropped, handedOver, kept } = peers.cleanup.stats;
  const { sent, copied } = peers.notifier.stats;
  const counter = (name: string, help: string, value: number): Family =>
    scalar(`orlop_repair_${name}_total`, help, value);
  return [
    byPeer('lag_records', 'Writes that the peer has not acknowledged', ({ records }) => records),
    byPeer(
      'lag_seconds',
      'Age of the oldest unacknowledged write',
      ({ ageMs }) => ageMs / MS_PER_S,
    ),
    byPeer('connected', '1 if the peer is connected', ({ connected }) => +connected),
    byPeer('hints', 'Hints stored for the peer', ({ hints }) => hints),
    byPeer('hint_bytes', 'Bytes of hints stored for the peer', ({ hintBytes }) => hintBytes),
    byPeer('edits_total', 'Edits of large collections sent to the peer', (it) => it.sentEdits),
    byPeer('whole_values_total', 'Collections sent in place of edits', (it) => it.sentWholeValues),
    counter('runs', 'Anti-entropy repair sessions completed', runs),
    counter('equal', 'Repair sessions that found no differences', equal),
    counter('slots', 'Slots that differed during repair', slots),
    counter('keys', 'Keys compared during repair', keys),
    counter('items', 'Items and tombstones received by repair', items),
    counter('item_bytes', 'Bytes of items received by repair', itemBytes),
    counter('read_notices', 'Reads of which another owner was notified', sent),
    counter('read_copies', 'Items in use that were sent to an owner that lacked them', copied),
    scalar('orlop_cleanup_dropped_total', 'Unowned items dropped by cleanup', dropped),
    scalar(
      'orlop_cleanup_handed_over_total',
      'Unowned items sent to an owner before being dropped',
      handedOver,
    ),
    scalar('orlop_cleanup_kept_total', 'Unowned items kept because no owner confirmed them', kept),
    counter('digest_bytes', 'Bytes of digests and key lists sent and received', digestBytes),
  ];
}
