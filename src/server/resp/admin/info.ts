/** INFO. It has only the fields for which Orlop has a figure with Redis' meaning. */
import { VERSION } from '../../../base/version.js';
import type { StatsDocument } from '../../../metrics/stats.js';
import { type Reply, verbatim } from '../../../protocol/resp/reply.js';
import { keyword } from '../../../redis/datatypes/arguments.js';
import type { Arguments } from '../../../redis/datatypes/redisCommand.js';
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
  'Cluster',
  'Keyspace',
];
const ALL_SECTIONS = ['ALL', 'DEFAULT', 'EVERYTHING'];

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
  const { server, settings, items, reads, memory, connections, log } = stats;
  const sum = (counts: object): number => Object.values(counts).reduce((a, b) => a + b, 0);
  const selected = stats.databases.find(({ database }) => database === client.database);
  const cpu = process.cpuUsage();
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
      ...withHuman('maxmemory', settings.memory_bytes),
      used_memory_dataset: items.bytes,
      orlop_policy: settings.policy,
      orlop_database_bytes: selected?.bytes ?? 0,
      orlop_database_quota: selected?.quota_bytes ?? 0,
    },
    Persistence: {
      aof_enabled: Number(log !== undefined),
      ...(log && { aof_current_size: log.log_bytes }),
    },
    Stats: {
      total_connections_received: connections.opened,
      total_commands_processed: stats.requests.total,
      total_net_input_bytes: connections.bytes_in,
      total_net_output_bytes: connections.bytes_out,
      rejected_connections: connections.rejected,
      expired_keys: items.expired,
      evicted_keys: sum(items.evicted),
      keyspace_hits: reads.hits,
      keyspace_misses: reads.misses,
    },
    CPU: {
      used_cpu_sys: (cpu.system / 1e6).toFixed(6),
      used_cpu_user: (cpu.user / 1e6).toFixed(6),
    },
    // The store does not count TTLs, but without `expires` the Prometheus exporter reports 0 keys.
    Keyspace: Object.fromEntries(
      stats.databases
        .filter(({ keys }) => keys > 0)
        .map(({ database, keys }) => [`db${database}`, `keys=${keys},expires=-1,avg_ttl=-1`]),
    ),
  };
}

function maySeeStats({ principal }: RespClient): boolean {
  if (!(principal instanceof ClientPrincipal)) return true;
  return principal.privileges.checkOperation({ name: 'stats', category: 'monitor' }) === undefined;
}

export async function info(client: RespClient, args: Arguments): Promise<Reply> {
  const names = args.slice(1).map(keyword);
  const hasAll = names.length === 0 || names.some((name) => ALL_SECTIONS.includes(name));
  const basic = basicSections(client);
  const figures = maySeeStats(client)
    ? statsSections(client, await client.host.thread.handleAdmin('getStats', null))
    : {};
  const texts = SECTIONS.filter((name) => hasAll || names.includes(name.toUpperCase()))
    .filter((name) => name in basic || name in figures)
    .map((name) => {
      const fields = Object.entries({ ...basic[name], ...figures[name] });
      return `# ${name}\r\n${fields.map(([field, value]) => `${field}:${value}\r\n`).join('')}`;
    });
  return verbatim(texts.join('\r\n'));
}
