/** INFO. It has only the fields for which Orlop has a figure with Redis' meaning. */
import { VERSION } from '../../../base/version.js';
import type { CommandActivity, RespActivity } from '../../../metrics/resp.js';
import type { StatsDocument } from '../../../metrics/stats.js';
import { type Reply, verbatim } from '../../../protocol/resp/reply.js';
import { keyword } from '../../../redis/engine/arguments.js';
import type { Arguments } from '../../../redis/engine/redisCommand.js';
import { ClientPrincipal } from '../../../security/clientPrincipal.js';
import { REDIS_VERSION, type RespClient } from '../serverCommand.js';

type Sections = Record<string, Record<string, string | number>>;

/** Orlop's policies all weigh how often a key is read. */
const POLICIES = { evict: 'allkeys-lfu', volatile: 'volatile-lfu', noeviction: 'noeviction' };
const SECTIONS = [
  'Server',
  'Clients',
  'Memory',
  'Persistence',
  'Stats',
  'Replication',
  'CPU',
  'Commandstats',
  'Errorstats',
  'Latencystats',
  'Cluster',
  'Keyspace',
];
const NOT_DEFAULT = ['Commandstats', 'Latencystats'];
const PERCENTILES = ['p50', 'p99', 'p99.9'];

/** Redis' name for the eviction mode of the client's database. */
export function maxmemoryPolicyOf({ host, database }: RespClient): string {
  const quota = host.thread.limits.quotas?.find((quota) => quota.database === database);
  return POLICIES[quota?.mode ?? 'evict'];
}

function humanBytes(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return power === 0 ? `${bytes}B` : `${(bytes / 1024 ** power).toFixed(2)}${'BKMGT'[power]}`;
}

function withHuman(name: string, bytes: number): Record<string, string | number> {
  return { [name]: bytes, [`${name}_human`]: humanBytes(bytes) };
}

/** The fields that clients need in order to connect, which every user gets. */
function basicSections(client: RespClient): Sections {
  const isCluster = client.host.hasPeers || client.redirect !== undefined;
  const hasSlots = client.host.thread.view.topology?.partitioner !== 'range';
  return {
    Server: {
      redis_version: REDIS_VERSION,
      server_name: 'orlop',
      orlop_version: VERSION,
      redis_mode: isCluster && hasSlots ? 'cluster' : 'standalone',
      tcp_port: client.socket.localPort ?? 0,
    },
    // Symfony's tag-aware adapter stores nothing unless it sees a policy that keeps its tags.
    Memory: { maxmemory_policy: maxmemoryPolicyOf(client) },
    // The port opens after the data log has been loaded.
    Persistence: { loading: 0 },
    Replication: { role: 'master' },
    Cluster: { cluster_enabled: Number(isCluster && hasSlots) },
  };
}

function statsSections(client: RespClient, stats: StatsDocument): Sections {
  const { server, settings, memory, connections, log, cpu } = stats;
  const selected = stats.databases.find(({ database }) => database === client.database);
  const parts = Object.entries(memory.bytes).map(([use, bytes]) => [`orlop_memory_${use}`, bytes]);
  return {
    Server: {
      process_id: server.pid,
      uptime_in_seconds: Math.floor(server.uptime_ms / 1000),
      uptime_in_days: Math.floor(server.uptime_ms / 86_400_000),
    },
    Clients: {
      connected_clients: connections.open,
      maxclients: client.host.thread.limits.maxConnections,
    },
    Memory: {
      ...withHuman('used_memory', memory.used_bytes),
      ...withHuman('used_memory_rss', memory.resident_bytes),
      ...withHuman('maxmemory', memory.store_bytes),
      used_memory_dataset: memory.data_bytes,
      used_memory_overhead: memory.used_bytes - memory.data_bytes,
      ...Object.fromEntries(parts),
      orlop_policy: settings.policy,
      orlop_database_bytes: selected?.bytes ?? 0,
      orlop_database_quota: selected?.quota_bytes ?? 0,
    },
    Persistence: {
      aof_enabled: Number(log !== undefined),
      ...(log && { aof_current_size: log.log_bytes }),
    },
    CPU: {
      used_cpu_sys: cpu.system_seconds.toFixed(6),
      used_cpu_user: cpu.user_seconds.toFixed(6),
    },
    // The store does not count TTLs, but without `expires` the Prometheus exporter reports 0 keys.
    Keyspace: Object.fromEntries(
      stats.databases
        .filter(({ keys }) => keys > 0)
        .map(({ database, keys }) => [`db${database}`, `keys=${keys},expires=-1,avg_ttl=-1`]),
    ),
  };
}

function commandLine({ calls, totalUs, rejected, failed }: CommandActivity): string {
  // Rejected calls are timed too.
  const usPerCall = (totalUs / (calls + rejected)).toFixed(2);
  const failures = `rejected_calls=${rejected},failed_calls=${failed}`;
  return `calls=${calls},usec=${totalUs},usec_per_call=${usPerCall},${failures}`;
}

function latencyLine({ percentilesUs }: CommandActivity): string {
  return percentilesUs.map((us, at) => `${PERCENTILES[at]}=${us.toFixed(3)}`).join();
}

function activitySections({ stats, trackingClients, errors, commands }: RespActivity): Sections {
  const timed = commands.filter(({ percentilesUs }) => percentilesUs.length > 0);
  return {
    Clients: { tracking_clients: trackingClients },
    Stats: stats,
    Commandstats: Object.fromEntries(commands.map((it) => [`cmdstat_${it.name}`, commandLine(it)])),
    Errorstats: Object.fromEntries(
      Object.entries(errors).map(([code, count]) => [`errorstat_${code}`, `count=${count}`]),
    ),
    Latencystats: Object.fromEntries(
      timed.map((it) => [`latency_percentiles_usec_${it.name}`, latencyLine(it)]),
    ),
  };
}

function maySeeStats({ principal }: RespClient): boolean {
  if (!(principal instanceof ClientPrincipal)) return true;
  return principal.privileges.checkOperation({ name: 'stats', category: 'monitor' }) === undefined;
}

function isSelected(section: string, names: readonly string[]): boolean {
  if (['ALL', 'EVERYTHING', section.toUpperCase()].some((name) => names.includes(name)))
    return true;
  return (names.length === 0 || names.includes('DEFAULT')) && !NOT_DEFAULT.includes(section);
}

export async function info(client: RespClient, args: Arguments): Promise<Reply> {
  const names = args.slice(1).map(keyword);
  const { thread } = client.host;
  const parts = [basicSections(client)];
  if (maySeeStats(client)) {
    const [stats, activity] = await Promise.all([
      thread.handleAdmin('getStats', null),
      thread.handleAdmin('respActivity', null),
    ]);
    parts.push(statsSections(client, stats), activitySections(activity));
  }
  const texts = SECTIONS.filter((name) => isSelected(name, names))
    .filter((name) => parts.some((part) => name in part))
    .map((name) => {
      const fields = parts.flatMap((part) => Object.entries(part[name] ?? {}));
      return `# ${name}\r\n${fields.map(([field, value]) => `${field}:${value}\r\n`).join('')}`;
    });
  return verbatim(texts.join('\r\n'));
}
