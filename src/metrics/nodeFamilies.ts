/**
 * Builds a node's metric families. The core and the server threads maintain the counters; this
 * module only names them, at scrape time.
 */

import { X509Certificate } from 'node:crypto';
import { MS_PER_S } from '../base/durations.js';
import { violationCount } from '../base/invariant.js';
import { mergeHistograms, readHistogram } from '../base/latencyHistogram.js';
import { residentBytes } from '../base/residentMemory.js';
import { COUNTER, type SharedState, TIER_HISTOGRAM_AT } from '../pipeline/sharedState.js';
import { RULES } from '../security/audit.js';
import { backupFamilies } from './backupFamilies.js';
import { clusterFamilies } from './clusterFamilies.js';
import { databaseFamilies } from './databases.js';
import { type Family, labelled, latencySamples, perItem, prefixed, scalar } from './family.js';
import { curveFamilies } from './hitRatioCurve.js';
import { memoryFamilies } from './memory.js';
import { respFamilies } from './redis.js';
import { remoteFamilies } from './remoteFamilies.js';
import { clockFamilies, replicationFamilies } from './replicationFamilies.js';
import { requestFamilies } from './requests.js';
import { LOG_STATES, type MetricSources, type Snapshot, threadCountersOf } from './snapshot.js';
import { strongFamilies } from './strongFamilies.js';

const US_PER_S = 1e6;
const SEGMENT_USES = ['free', 'small', 'main', 'overflow', 'pages', 'stubs', 'nodes'] as const;

function storeOperations({ store }: Snapshot): Family {
  const help = "Operations on this node's store, also those for peers and for its own upkeep";
  const totals = Object.entries(store.commands).map(
    ([command, { ok, miss, error }]) => [command, ok + miss + error] as const,
  );
  return labelled('orlop_store_operations_total', help, 'command', totals);
}

function storeFamilies(snapshot: Snapshot): Family[] {
  const { store } = snapshot;
  const byUse = perItem('use', SEGMENT_USES, String);
  return [
    storeOperations(snapshot),
    labelled('orlop_evictions_total', 'Items evicted, by cause', 'cause', [
      ...Object.entries(store.evicted),
    ]),
    scalar('orlop_expirations_total', 'Items removed because their TTL expired', store.expired),
    scalar(
      'orlop_cleaner_relocated_items_total',
      'Live items relocated by the segment cleaner',
      store.relocated,
    ),
    scalar('orlop_busy_total', 'Operations rejected with BUSY', store.busy),
    scalar('orlop_items', 'Items in the store, tombstones included', store.items),
    scalar('orlop_tombstones', 'Tombstones of deleted and expired items', store.tombstones),
    ...keyFamilies(snapshot),
    ...memoryFamilies(snapshot),
    byUse('orlop_segments', 'Segments of the store by use', (use) => store.segments[use]),
    ...arenaFamilies(snapshot),
    ...databaseFamilies(store, snapshot.quotas, snapshot.quotaUsage),
    scalar(
      'orlop_segments_reclaimed_total',
      'Segments reclaimed by the cleaner',
      store.segmentsReclaimed,
    ),
  ];
}

function eventFamilies({ store }: MetricSources): Family[] {
  const { queued = 0, dropped = 0 } = store.events?.stats ?? {};
  const raised = 'Keyspace events queued, with expiries and evictions that another owner reports';
  const lost = 'Keyspace events dropped because the queue was full or the channel name too long';
  return [
    scalar('orlop_keyspace_events_total', raised, queued),
    scalar('orlop_keyspace_events_dropped_total', lost, dropped),
  ];
}

function keyFamilies({ keys, keyspaceShare }: Snapshot): Family[] {
  const share = 'The share of all partitions, from 0 to 1, of which this node holds a copy';
  return [
    scalar('orlop_keys', 'Keys of which this node holds a copy', keys),
    scalar('orlop_keyspace_share', share, keyspaceShare),
  ];
}

/** Keys with the same hash tag share an arena, so arenas can fill unevenly. */
function arenaFamilies({ arenas }: Snapshot): Family[] {
  const perArena = perItem('arena', arenas, (arena) => arenas.indexOf(arena));
  return [
    perArena('orlop_arena_items', 'Items in each arena', (it) => it.items),
    perArena('orlop_arena_used_bytes', 'Memory in use in each arena', (it) => it.memory.usedBytes),
  ];
}

function serverFamilies({ connections, sums }: Snapshot): Family[] {
  return [
    scalar('orlop_connections', 'Open connections of clients', connections),
    scalar('orlop_peer_links', 'Open connections from other nodes', sums.peerLinks),
    scalar('orlop_connections_opened_total', 'Connections accepted', sums.opened),
    scalar('orlop_connections_closed_total', 'Connections closed', sums.closed),
    labelled(
      'orlop_connections_refused_total',
      'Connections rejected or closed by the node, by cause',
      'cause',
      [
        ['too_many', sums.rejected],
        ['text', sums.closedText],
        ['too_big', sums.closedTooBig],
        ['malformed', sums.closedMalformed],
        ['unauthenticated', sums.closedUnauthenticated],
        ['timeout', sums.closedFrameTimeout],
        ['pipelined', sums.closedPipelined],
        ['slow_reader', sums.closedSlow],
        ['unavailable', sums.closedUnavailable],
      ],
    ),
    labelled(
      'orlop_refusals_total',
      'Logins, connections and requests refused by access control or for their work, by rule',
      'rule',
      RULES.map((rule) => [rule, sums[`refused_${rule}`]]),
    ),
    scalar('orlop_frames_received_total', 'WebSocket messages received', sums.framesIn),
    scalar('orlop_messages_sent_total', 'WebSocket messages sent', sums.messagesOut),
    scalar('orlop_received_bytes_total', 'Bytes of WebSocket messages received', sums.bytesIn),
    scalar('orlop_sent_bytes_total', 'Bytes of WebSocket messages sent', sums.bytesOut),
    labelled('orlop_http_requests_total', 'HTTP requests by status class', 'class', [
      ['2xx', sums.http2xx],
      ['3xx', sums.http3xx],
      ['4xx', sums.http4xx],
      ['5xx', sums.http5xx],
    ]),
    scalar(
      'orlop_event_loop_batches_total',
      'Request batches executed by the event loops',
      sums.batches,
    ),
    scalar('orlop_memory_waits_total', 'Batches that had to wait for memory', sums.memoryWaits),
    scalar(
      'orlop_heap_compactions_total',
      'Pauses of a thread to shrink its JavaScript heap after a load',
      sums.heapCompactions,
    ),
    scalar(
      'orlop_heap_compaction_seconds_total',
      'Time that threads have paused to shrink their JavaScript heaps',
      sums.heapCompactionMs / MS_PER_S,
    ),
  ];
}

function threadFamilies(shared: SharedState): Family[] {
  const failures = shared.counters(0)[COUNTER.threadFailures] ?? 0;
  return [
    scalar('orlop_io_thread_failures_total', 'I/O threads that have failed', failures),
    scalar('orlop_io_threads_stuck', 'Unresponsive I/O threads', shared.stuckThreads),
    scalar('orlop_invariant_violations_total', 'Failed internal checks', violationCount()),
  ];
}

function loopDelays(shared: SharedState): Family {
  const help = 'Recent event loop delay by thread; thread 0 is the main thread';
  // Prometheus reserves the label `quantile` for summaries, which also need a sum and a count.
  const percentiles = [
    ['50', COUNTER.loopDelayP50Us],
    ['99', COUNTER.loopDelayP99Us],
    ['100', COUNTER.loopDelayMaxUs],
  ] as const;
  const samples = threadCountersOf(shared).flatMap((counters, thread) =>
    percentiles.map(([percentile, at]) => ({
      value: (counters[at] ?? 0) / US_PER_S,
      labels: { thread, percentile },
    })),
  );
  return { name: 'orlop_event_loop_delay_seconds', help, type: 'gauge', samples };
}

function processFamilies(snapshot: Snapshot, { info, defaultLevel }: MetricSources): Family[] {
  const cpuSeconds = (snapshot.cpu.user + snapshot.cpu.system) / US_PER_S;
  const startSeconds = info.startedMs / MS_PER_S;
  const { version, policy, listener } = info;
  const consistency = defaultLevel?.() ?? 'one';
  const labels = { version, policy, listener, node: process.version, consistency };
  return [
    {
      name: 'orlop_info',
      help: 'Version and settings of the node',
      type: 'gauge',
      samples: [{ value: 1, labels }],
    },
    scalar('orlop_uptime_seconds', 'Time since the node started', snapshot.uptimeMs / 1000),
    ...prefixed('process_', [
      scalar('cpu_seconds_total', 'User and system CPU time of the process', cpuSeconds),
      scalar('resident_memory_bytes', 'Resident memory of the process', residentBytes()),
      scalar('start_time_seconds', 'Start time of the process since the Unix epoch', startSeconds),
    ]),
  ];
}

/** `chain` is PEM, and begins with the node's own certificate. */
function certificateExpiry(chain: string): Family {
  return scalar(
    'orlop_tls_certificate_expiry_timestamp_seconds',
    'Expiry of the TLS certificate in use, since the Unix epoch',
    Date.parse(new X509Certificate(chain).validTo) / MS_PER_S,
  );
}

function dataLogFamilies({ log, store }: Snapshot): Family[] {
  if (log === undefined) return [];
  const { stats, state } = log;
  const states = LOG_STATES.map((name): [string, number] => [name, name === state ? 1 : 0]);
  const deferred = 'Writes retried because the data log was behind';
  return prefixed('orlop_log_', [
    labelled('state', 'State of the data log; 1 for the current state', 'state', states),
    scalar('records_total', 'Records written to the data log', stats.records),
    scalar('written_bytes_total', 'Bytes of records written to the data log', stats.bytes),
    scalar('syncs_total', 'Fsync calls on the data log', stats.syncs),
    scalar('sync_seconds_total', 'Time spent in fsync of the data log', stats.syncMs / MS_PER_S),
    scalar('sync_seconds_max', 'Longest fsync of the data log', stats.syncMsMax / MS_PER_S),
    scalar('pending_bytes', 'Bytes waiting to be written to the data log', stats.pendingBytes),
    scalar('files', 'Number of data log files', stats.files),
    scalar('bytes', 'Total size of the data log files', stats.logBytes),
    scalar('compactions_total', 'Compactions of the data log', stats.compactions),
    scalar('compacted_bytes_total', 'Bytes written by compaction', stats.compactedBytes),
    scalar('dropped_bytes_total', 'Bytes of files removed by compaction', stats.droppedBytes),
    scalar('full_total', "Times the data log's disk was full", stats.diskFullEvents),
    scalar('deferred_total', deferred, store.feedDeferred),
  ]);
}

function diskFamilies({ disk: space }: Snapshot): Family[] {
  if (space === undefined) return [];
  return prefixed('orlop_disk_', [
    scalar('size_bytes', 'Size of the file system of the data directory', space.sizeBytes),
    scalar('free_bytes', 'Free space on the file system of the data directory', space.freeBytes),
    scalar('reserved_bytes', 'Free space below which the disk counts as full', space.reservedBytes),
  ]);
}

function tierFamilies({ store, sums, tiered }: Snapshot, shared: SharedState): Family[] {
  if (!tiered) return [];
  const { tier } = store;
  const counter = (name: string, help: string, value: number): Family =>
    scalar(`orlop_tier_${name}_total`, help, value);
  const name = 'orlop_tier_read_duration_seconds';
  const threads = threadCountersOf(shared).map((words) => readHistogram(words, TIER_HISTOGRAM_AT));
  const samples = latencySamples(name, {}, mergeHistograms(threads));
  return [
    scalar('orlop_tier_items', 'Items whose value is only on disk', tier.items),
    scalar('orlop_tier_bytes', "Bytes of the disk tier's records", tier.bytes),
    counter('demotions', 'Values evicted from memory to the disk tier', tier.demoted),
    counter('hits', 'Requests served from the disk tier', sums.tierHits),
    counter('lost', 'Values that were no longer readable on disk', sums.tierLost),
    counter('failed', 'Disk reads that failed; the item is kept', sums.tierFailed),
    counter('promoted', 'Values promoted back into memory', tier.promoted),
    counter('dropped', 'Items dropped from the disk tier', tier.dropped),
    { name, help: 'Latency of disk tier reads', type: 'histogram', samples },
  ];
}

function logOutputFamilies({ logOutputs }: MetricSources): Family[] {
  if (logOutputs === undefined) return [];
  const name = 'orlop_log_output_dropped_lines_total';
  const help = 'Log lines dropped because their output was down, slow or refused them';
  return [labelled(name, help, 'output', logOutputs.droppedLines())];
}

/** All metric families of a node. */
export function nodeFamilies(sources: MetricSources, snapshot: Snapshot): Family[] {
  return [
    ...requestFamilies(snapshot.requests),
    ...storeFamilies(snapshot),
    ...serverFamilies(snapshot),
    ...eventFamilies(sources),
    ...curveFamilies(sources),
    ...dataLogFamilies(snapshot),
    ...diskFamilies(snapshot),
    ...backupFamilies(sources),
    ...logOutputFamilies(sources),
    ...(sources.cluster === undefined ? [] : clusterFamilies(sources.cluster)),
    ...(sources.cluster === undefined ? [] : replicationFamilies(sources.cluster)),
    ...remoteFamilies(sources.cluster?.data.remotes?.reports() ?? []),
    ...(sources.clocks === undefined ? [] : clockFamilies(sources.clocks)),
    ...(sources.strong === undefined ? [] : strongFamilies(sources.strong.status())),
    ...tierFamilies(snapshot, sources.shared),
    ...(sources.tls === undefined ? [] : [certificateExpiry(sources.tls.current.cert)]),
    ...respFamilies(snapshot),
    loopDelays(sources.shared),
    ...threadFamilies(sources.shared),
    ...processFamilies(snapshot, sources),
  ];
}
