/** The body of `GET /v1/stats`, which `orlop stats` prints. All field names are snake_case. */

import type { LogDiskSpace } from '../persistence/dataLog.js';
import type { HistorySample } from '../protocol/http/diagnostics.js';
import type { ClusterCurves } from '../protocol/http/hitRatioCurve.js';
import type { MemoryUse } from '../store/stats.js';
import { databaseSections } from './databases.js';
import { curveOfNode } from './hitRatioCurve.js';
import { memorySection } from './memory.js';
import { requestSections } from './requests.js';
import { type LogSnapshot, type MetricSources, takeMonotonicSnapshot } from './snapshot.js';

function arenaSection(arena: { items: number; itemBytes: number; memory: MemoryUse }) {
  return { items: arena.items, bytes: arena.itemBytes, used_bytes: arena.memory.usedBytes };
}

function diskSection({ sizeBytes, freeBytes, reservedBytes }: LogDiskSpace) {
  return { size_bytes: sizeBytes, free_bytes: freeBytes, reserved_bytes: reservedBytes };
}

function logSection({ fsync, state, stats }: LogSnapshot) {
  return {
    fsync,
    state,
    records: stats.records,
    bytes: stats.bytes,
    group_commits: stats.commits,
    syncs: stats.syncs,
    sync_ms: stats.syncMs,
    sync_ms_max: stats.syncMsMax,
    files: stats.files,
    log_bytes: stats.logBytes,
    pending_bytes: stats.pendingBytes,
    disk_full_count: stats.diskFullEvents,
    compactions: stats.compactions,
    compacted_bytes: stats.compactedBytes,
    dropped_bytes: stats.droppedBytes,
  };
}

/** The figures of the history's latest sample that counters since the start cannot give. */
export function recentSection(sample: HistorySample | undefined) {
  if (sample === undefined) return undefined;
  return {
    requests_per_second: sample.requests,
    errors_per_second: sample.errors,
    refused_per_second: sample.refused,
    cpu_percent: sample.cpu_percent,
    lag_ms: sample.lag_ms,
    p50_us: sample.p50_us ?? 0,
    p99_us: sample.p99_us ?? 0,
    p999_us: sample.p999_us ?? 0,
  };
}

export type StatsDocument = ReturnType<typeof statsDocument> & {
  readonly recent?: ReturnType<typeof recentSection>;
  /** Why the node may lack keys. */
  readonly incomplete?: string | undefined;
  /** Only with `scope=cluster`. */
  readonly cluster?: ClusterCurves;
};

/** Reads all sources once and builds the document. */
export function statsDocument(sources: MetricSources) {
  const snapshot = takeMonotonicSnapshot(sources);
  const { store, arenas, connections, uptimeMs, sums, log, tiered, cpu, disk } = snapshot;
  const { info } = sources;
  return {
    server: { version: info.version, node: process.version, pid: process.pid, uptime_ms: uptimeMs },
    settings: {
      listener: info.listener,
      threads: info.threads,
      policy: info.policy,
      memory_bytes: info.memoryBytes,
      max_value_bytes: info.maxValueBytes,
    },
    items: {
      count: store.items,
      tombstones: store.tombstones,
      bytes: store.itemBytes,
      added: store.itemsAdded,
      removed: store.itemsRemoved,
      expired: store.expired,
      evicted: store.evicted,
      relocated: store.relocated,
    },
    ...requestSections(snapshot.requests),
    keys: { count: snapshot.keys, keyspace_share: snapshot.keyspaceShare },
    memory: memorySection(snapshot),
    hit_ratio_curve: curveOfNode(sources),
    cpu: { user_seconds: cpu.user / 1e6, system_seconds: cpu.system / 1e6 },
    arenas: arenas.map(arenaSection),
    databases: databaseSections(store, sources.store.quotas),
    segments: { ...store.segments, reclaimed: store.segmentsReclaimed },
    busy: store.busy,
    connections: {
      open: connections,
      peer_links: sums.peerLinks,
      opened: sums.opened,
      closed: sums.closed,
      rejected: sums.rejected,
      frames_in: sums.framesIn,
      messages_out: sums.messagesOut,
      bytes_in: sums.bytesIn,
      bytes_out: sums.bytesOut,
    },
    http: {
      ok: sums.http2xx,
      redirected: sums.http3xx,
      client_errors: sums.http4xx,
      server_errors: sums.http5xx,
    },
    batches: { executed: sums.batches, memory_waits: sums.memoryWaits },
    ...(tiered && {
      tier: {
        items: store.tier.items,
        bytes: store.tier.bytes,
        demotions: store.tier.demoted,
        requested: store.tier.requested,
        held: store.tier.held,
        promoted: store.tier.promoted,
        dropped: store.tier.dropped,
        hits: sums.tierHits,
        lost: sums.tierLost,
        failed: sums.tierFailed,
        reads: sums.tierReads,
      },
    }),
    ...(disk && { disk: diskSection(disk) }),
    ...(log && { log: logSection(log) }),
  };
}
