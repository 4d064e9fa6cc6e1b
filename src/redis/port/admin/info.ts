/**
 * INFO. It has only the fields for which Orlop has a figure with Redis' meaning. `used_memory_lua`
 * must stay out: with it, SpamAssassin switches to a script that uses keys of several slots.
 */
import { machine, release, type } from 'node:os';
import type { AdminResult } from '../../../admin/operations.js';
import { VERSION } from '../../../base/version.js';
import { detectMachine } from '../../../config/machine.js';
import type { CommandActivity } from '../../../metrics/redis.js';
import type { StatsDocument } from '../../../metrics/stats.js';
import { type Reply, verbatim } from '../../../protocol/resp/reply.js';
import { ClientPrincipal } from '../../../security/clientPrincipal.js';
import { keyword } from '../../engine/arguments.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { REDIS_VERSION, type RespClient } from '../serverCommand.js';
import { serverModeOf } from './clusterCommands.js';
import { nodeIdOf } from './slotMap.js';

type Sections = Record<string, Record<string, string | number>>;
type Activity = AdminResult<'respActivity'>;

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
  const mode = serverModeOf(client);
  return {
    Server: {
      redis_version: REDIS_VERSION,
      server_name: 'orlop',
      orlop_version: VERSION,
      redis_mode: mode,
      tcp_port: client.socket.localPort ?? 0,
      availability_zone: client.host.thread.limits.zone ?? '',
    },
    // Symfony's tag-aware adapter stores nothing unless it sees a policy that keeps its tags.
    Memory: { maxmemory_policy: maxmemoryPolicyOf(client) },
    // The port opens after the data log has been loaded. Clients wait for a cluster likewise.
    Persistence: { loading: Number(awaitsCluster(client)) },
    Replication: { role: 'master', connected_slaves: 0, master_repl_offset: 0 },
    Cluster: { cluster_enabled: Number(mode === 'cluster') },
  };
}

function statsSections(client: RespClient, stats: StatsDocument, activity: Activity): Sections {
  const { server, settings, memory, connections, log, cpu } = stats;
  const selected = stats.databases.find(({ database }) => database === client.database);
  const parts = Object.entries(memory.bytes).map(([use, bytes]) => [`orlop_memory_${use}`, bytes]);
  return {
    Server: {
      os: `${type()} ${release()} ${machine()}`,
      arch_bits: 64,
      process_id: server.pid,
      run_id: nodeIdOf(activity.runId),
      server_time_usec: Math.floor(client.host.thread.clock.nowMs()) * 1000,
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
      ...withHuman('used_memory_peak', Math.max(activity.peakBytes, memory.used_bytes)),
      ...withHuman('total_system_memory', detectMachine().memoryBytes),
      ...withHuman('maxmemory', memory.store_bytes),
      used_memory_dataset: memory.data_bytes,
      used_memory_overhead: memory.used_bytes - memory.data_bytes,
      mem_fragmentation_ratio: (memory.resident_bytes / memory.used_bytes).toFixed(2),
      ...Object.fromEntries(parts),
      orlop_policy: settings.policy,
      orlop_database_bytes: selected?.bytes ?? 0,
      orlop_database_quota: selected?.quota_bytes ?? 0,
    },
    Persistence: {
      aof_enabled: Number(log !== undefined),
      aof_last_write_status: log?.state === 'full' || log?.state === 'failed' ? 'err' : 'ok',
      ...(log && { aof_current_size: log.log_bytes }),
    },
    Stats: { instantaneous_ops_per_sec: Math.round(stats.recent?.requests_per_second ?? 0) },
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

function activitySections({ stats, clients, errors, commands }: Activity): Sections {
  const timed = commands.filter(({ percentilesUs }) => percentilesUs.length > 0);
  return {
    Clients: clients,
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
    parts.push(statsSections(client, stats, activity), activitySections(activity));
  }
  const texts = SECTIONS.filter((name) => isSelected(name, names))
    .filter((name) => parts.some((part) => name in part))
    .map((name) => {
      const fields = parts.flatMap((part) => Object.entries(part[name] ?? {}));
      return `# ${name}\r\n${fields.map(([field, value]) => `${field}:${value}\r\n`).join('')}`;
    });
  return verbatim(texts.join('\r\n'));
}

function awaitsCluster({ host: { thread } }: RespClient): boolean {
  return thread.progress !== undefined && thread.view.topology === undefined;
}
