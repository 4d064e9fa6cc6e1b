/**
 * Aggregates the metrics of all members into cluster-wide metrics. `orlop_cluster_node_up` shows
 * which members responded, so that a partial sum is not mistaken for the total.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { BACKUP_PREFIX } from './backupFamilies.js';
import { type Family, labelled, type Sample } from './family.js';
import { STRONG_PREFIX } from './strongFamilies.js';

/** A member's metrics; `families` is undefined if it did not respond. */
export interface MemberFamilies {
  readonly id: string;
  readonly families: readonly Family[] | undefined;
}

/** Ages, versions and scores are aggregated by maximum, since their sum is meaningless. */
const AGGREGATED_BY_MAX: ReadonlySet<string> = new Set([
  'orlop_cluster_topology_version',
  'orlop_cluster_topology_members',
  'orlop_cluster_migrating',
  'orlop_cluster_ranges',
  'orlop_event_loop_delay_seconds',
  'orlop_gossip_health_score',
  'orlop_log_sync_seconds_max',
  'orlop_remote_lag_seconds',
  'orlop_repair_remaining_ratio',
  'orlop_repair_remaining_seconds',
  'orlop_replication_lag_seconds',
  'orlop_uptime_seconds',
  'process_start_time_seconds',
]);
/** Every node reports on the whole cluster, so only the local value is used. */
const LOCAL_ONLY: ReadonlySet<string> = new Set([
  'orlop_cluster_members',
  'orlop_cluster_has_majority',
  'orlop_cluster_degraded_partitions',
  'orlop_cluster_lost_copies',
  'orlop_cluster_foreign_nodes',
]);
const MAX_JSON_BYTES = 16 * 1024 * 1024;
const TYPES = ['counter', 'gauge', 'histogram'];

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isSample(value: unknown): value is Sample {
  if (!isRecord(value) || !isRecord(value.labels) || typeof value.value !== 'number') return false;
  if (value.metricName !== undefined && typeof value.metricName !== 'string') return false;
  return Object.values(value.labels).every((label) => ['string', 'number'].includes(typeof label));
}

function isFamily(value: unknown): value is Family {
  if (!isRecord(value) || !Array.isArray(value.samples)) return false;
  const named = typeof value.name === 'string' && typeof value.help === 'string';
  return named && TYPES.includes(String(value.type)) && value.samples.every(isSample);
}

/** A response to a peer is limited to 256 KiB, which a node with many commands would exceed. */
export function packFamilies(families: readonly Family[]): string {
  return deflateRawSync(JSON.stringify(families)).toString('base64');
}

/** Returns undefined if the response is malformed. */
export function unpackFamilies(response: unknown): readonly Family[] | undefined {
  try {
    const packed = Buffer.from(String(response), 'base64');
    const text = inflateRawSync(packed, { maxOutputLength: MAX_JSON_BYTES }).toString();
    return parseFamilies(JSON.parse(text));
  } catch {
    return undefined;
  }
}

/** Validates a peer's response. Returns undefined if it is malformed. */
export function parseFamilies(response: unknown): readonly Family[] | undefined {
  return Array.isArray(response) && response.every(isFamily) ? response : undefined;
}

function seriesKey({ metricName = '', labels }: Sample): string {
  return JSON.stringify([metricName, ...Object.entries(labels).sort()]);
}

function combine(name: string, a: number, b: number): number {
  if (name === 'orlop_tls_certificate_expiry_timestamp_seconds') return Math.min(a, b);
  if (name === 'orlop_remote_up') return Math.min(a, b);
  // Offsets of opposite signs would cancel out.
  if (name === 'orlop_clock_skew_seconds') return Math.abs(a) >= Math.abs(b) ? a : b;
  // All nodes describe the same backups.
  if (name.startsWith(BACKUP_PREFIX)) return Math.max(a, b);
  // All replicas of a shard describe the same keys.
  return AGGREGATED_BY_MAX.has(name) || name.startsWith(STRONG_PREFIX) ? Math.max(a, b) : a + b;
}

/** Merges families that have the same name. */
function mergeFamilies(all: readonly Family[]): Family {
  const [first, ...rest] = all as [Family, ...Family[]];
  if (LOCAL_ONLY.has(first.name)) return first;
  const samples = new Map(first.samples.map((sample) => [seriesKey(sample), sample]));
  for (const sample of rest.flatMap((family) => family.samples)) {
    const key = seriesKey(sample);
    const known = samples.get(key);
    const value = known ? combine(first.name, known.value, sample.value) : sample.value;
    samples.set(key, { ...(known ?? sample), value });
  }
  return { ...first, samples: [...samples.values()] };
}

/** Aggregates the members' metrics. The first member must be this node. */
export function aggregate(members: readonly MemberFamilies[]): Family[] {
  const byName = new Map<string, Family[]>();
  for (const family of members.flatMap(({ families = [] }) => families)) {
    byName.set(family.name, [...(byName.get(family.name) ?? []), family]);
  }
  const up = members.map(({ id, families }) => [id, families === undefined ? 0 : 1] as const);
  const help = '1 if the member responded and is included in the aggregated metrics';
  return [
    labelled('orlop_cluster_node_up', help, 'node', up),
    ...[...byName.values()].map(mergeFamilies),
  ];
}
