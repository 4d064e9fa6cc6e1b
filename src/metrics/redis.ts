/** The figures of the Redis ports: their metrics, and the statistics of INFO. */
import { quantileUs } from '../base/latencyHistogram.js';
import { sumOf } from '../base/sum.js';
import { outcomesOf, totalsOf } from '../pipeline/requestStats/requestStats.js';
import type { SeriesStats } from '../pipeline/requestStats/requestTable.js';
import { ERROR_CODES } from '../protocol/resp/errorCodes.js';
import { databaseSections } from './databases.js';
import { type Family, labelled, prefixed, scalar } from './family.js';
import { memorySection } from './memory.js';
import type { Snapshot } from './snapshot.js';

const errorsOf = ({ sums }: Snapshot): [string, number][] =>
  ERROR_CODES.map((code) => [code, sums[`respErrors_${code}`]]);

export function respFamilies(snapshot: Snapshot): Family[] {
  const { blockedClients, trackingClients, trackedKeys, trackedItems } = snapshot.sums;
  const errors = errorsOf(snapshot).filter(([, count]) => count > 0);
  return prefixed('orlop_resp_', [
    labelled('errors_total', 'Redis error replies, by code', 'code', errors),
    scalar('blocked_clients', 'Connections that wait in a blocking command', blockedClients),
    scalar('tracking_clients', 'Connections with CLIENT TRACKING', trackingClients),
    scalar('tracking_keys', 'Keys that are tracked, once for each thread', trackedKeys),
    scalar('tracking_items', 'Keys that are tracked, once for each connection', trackedItems),
  ]);
}

/** Counts by name. */
type Counts = Readonly<Record<string, number>>;

export interface CommandActivity {
  readonly name: string;
  /** As in Redis, it includes the failed calls, but not the rejected ones. */
  readonly calls: number;
  readonly failed: number;
  readonly rejected: number;
  readonly totalUs: number;
  /** p50, p99 and p99.9; empty if no call was timed. */
  readonly percentilesUs: readonly number[];
}

/** The figures that sections of INFO need. Each includes those before it, and takes longer. */
export type InfoDetail = 'gauges' | 'requests' | 'commands';

/** The figures of INFO that CONFIG RESETSTAT resets, and the gauges of its clients. */
interface RespActivity {
  /** By the name of their field. */
  readonly stats: Counts;
  readonly clients: Counts;
  /** Only those above 0, like the commands. */
  readonly errors: Counts;
  readonly commands: readonly CommandActivity[];
}

function statsOf(snapshot: Snapshot): Counts {
  const { sums, store } = snapshot;
  const { requests, hits, misses } = totalsOf(snapshot.requests);
  return {
    total_connections_received: sums.opened,
    total_commands_processed: requests,
    total_net_input_bytes: sums.bytesIn,
    total_net_output_bytes: sums.bytesOut,
    rejected_connections: sums.rejected,
    client_output_buffer_limit_disconnections: sums.closedSlow,
    expired_keys: store.expired,
    evicted_keys: sumOf(Object.values(store.evicted), Number),
    keyspace_hits: hits,
    keyspace_misses: misses,
    total_error_replies: sumOf(errorsOf(snapshot), ([, count]) => count),
  };
}

function minus<Name extends string>(now: Readonly<Record<Name, number>>, before: Counts = {}) {
  const entries = Object.entries<number>(now).map(([name, n]) => [name, n - (before[name] ?? 0)]);
  return Object.fromEntries(entries) as Record<Name, number>;
}

function activityOf(now: SeriesStats, before: SeriesStats | undefined): CommandActivity {
  const counts = minus(outcomesOf(now.databases), before && outcomesOf(before.databases));
  const buckets = now.latency.buckets.map((n, at) => n - (before?.latency.buckets[at] ?? 0));
  return {
    name: now.command,
    calls: counts.hit + counts.miss + counts.ok + counts.error,
    failed: counts.error,
    rejected: counts.refused,
    totalUs: Math.round(now.latency.sumUs - (before?.latency.sumUs ?? 0)),
    percentilesUs: buckets.some(Boolean)
      ? [0.5, 0.99, 0.999].map((q) => quantileUs(buckets, q))
      : [],
  };
}

/** Redis does not list unknown commands either. */
const commandsOf = (snapshot: Snapshot | undefined): SeriesStats[] =>
  snapshot?.requests.filter((it) => it.protocol === 'resp' && it.command !== 'unknown') ?? [];

/** `reset` is the snapshot of the latest CONFIG RESETSTAT: the metrics must never go back. */
function respActivity(
  now: Snapshot,
  reset: Snapshot | undefined,
  detail: InfoDetail,
): RespActivity {
  const { sums } = now;
  const gauges = {
    pubsub_channels: sums.subscribedChannels,
    pubsub_patterns: sums.subscribedPatterns,
    pubsubshard_channels: sums.subscribedShardChannels,
    tracking_total_keys: sums.trackedKeys,
    tracking_total_items: sums.trackedItems,
  };
  const earlier = new Map(commandsOf(reset).map((series) => [series.command, series]));
  const errorsBefore = reset && Object.fromEntries(errorsOf(reset));
  const errors = Object.entries(minus(Object.fromEntries(errorsOf(now)), errorsBefore));
  return {
    stats: { ...minus(statsOf(now), reset && statsOf(reset)), ...gauges },
    clients: {
      blocked_clients: sums.blockedClients,
      tracking_clients: sums.trackingClients,
      pubsub_clients: sums.subscribers,
    },
    errors: Object.fromEntries(errors.filter(([, count]) => count > 0)),
    commands: (detail === 'commands' ? commandsOf(now) : [])
      .map((series) => activityOf(series, earlier.get(series.command)))
      .filter(({ calls, rejected }) => calls + rejected > 0),
  };
}

export type InfoFigures = ReturnType<typeof infoFigures>;

/** Those beyond `detail` are not to be shown. */
export function infoFigures(now: Snapshot, reset: Snapshot | undefined, detail: InfoDetail) {
  const { store, quotas, connections, cpu, log } = now;
  return {
    ...respActivity(now, reset, detail),
    memory: memorySection(now),
    databases: databaseSections(store, quotas),
    expiringKeys: store.databases.map(({ expiring }) => expiring),
    connections,
    cpu,
    log: log && { state: log.state, bytes: log.stats.logBytes },
  };
}
