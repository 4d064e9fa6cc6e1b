/** The body of `GET /v1/stats`, which `orlop stats` prints. All field names are snake_case. */

import type { MemoryUse } from '../store/stats.js';
import { databaseSections } from './databases.js';
import { requestSections } from './requests.js';
import { type LogSnapshot, type MetricSources, takeSnapshot } from './snapshot.js';

function arenaSection(arena: { items: number; itemBytes: number; memory: MemoryUse }) {
  return { items: arena.items, bytes: arena.itemBytes, used_bytes: arena.memory.usedBytes };
}

function memorySection(memory: MemoryUse) {
  return {
    store_bytes: memory.storeBytes,
    table_bytes: memory.tableBytes,
    ghost_bytes: memory.ghostBytes,
    used_bytes: memory.usedBytes,
    dead_bytes: memory.deadBytes,
    min_store_bytes: memory.minStoreBytes,
    resident_bytes: process.memoryUsage.rss(),
  };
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

export type StatsDocument = ReturnType<typeof statsDocument> & {
  /** Why the node may lack keys. */
  readonly incomplete?: string | undefined;
};

/** Reads all sources once and builds the document. */
export function statsDocument(sources: MetricSources) {
  const { store, arenas, connections, uptimeMs, sums, log, tiered, requests } =
    takeSnapshot(sources);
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
    ...requestSections(requests),
    memory: memorySection(store.memory),
    arenas: arenas.map(arenaSection),
    databases: databaseSections(store, sources.store.quotas),
    segments: { ...store.segments, reclaimed: store.segmentsReclaimed },
    busy: store.busy,
    connections: {
      open: connections,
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
    ...(log && { log: logSection(log) }),
  };
}
