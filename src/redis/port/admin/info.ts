/**
 * INFO. It has only the fields for which Orlop has a figure with Redis' meaning. `used_memory_lua`
 * must stay out: with it, SpamAssassin switches to a script that uses keys of several slots.
 */
import { machine, release, type } from 'node:os';
import { cached, memoize } from '../../../base/memoize.js';
import { VERSION } from '../../../base/version.js';
import { detectMachine } from '../../../config/machine.js';
import type { CommandActivity, InfoDetail } from '../../../metrics/redis.js';
import { type Reply, verbatim } from '../../../protocol/resp/reply.js';
import { ClientPrincipal } from '../../../security/clientPrincipal.js';
import { keyword } from '../../engine/arguments.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { REDIS_VERSION } from '../../engine/redisCommand.js';
import type { ConnectionState } from '../connectionState.js';
import type { RespClient } from '../serverCommand.js';
import { serverModeOf } from './clusterCommands.js';
import { type Figures, fetchFigures } from './infoFigures.js';
import { nodeIdOf } from './slotMap.js';

type Fields = Record<string, string | number>;

/** The fields of a section are computed only if it is asked for. */
interface Section {
  readonly name: string;
  /** The fields that clients need in order to connect. The others need the `monitor` permission. */
  readonly basic?: (client: RespClient) => Fields;
  readonly monitored?: (client: RespClient) => Fields;
  /** The fields that come from the main thread. */
  readonly measured?: (figures: Figures, client: RespClient) => Fields;
  /** The figures that `measured` needs; by default `gauges`. */
  readonly detail?: InfoDetail;
}

/** Orlop's policies all weigh how often a key is read. */
const POLICIES = { evict: 'allkeys-lfu', volatile: 'volatile-lfu', noeviction: 'noeviction' };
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

function withHuman(name: string, bytes: number): Fields {
  return { [name]: bytes, [`${name}_human`]: humanBytes(bytes) };
}

const runIdOf = memoize(nodeIdOf);
let operatingSystem: string | undefined;
let machineBytes: number | undefined;

function basicServerFields(client: RespClient): Fields {
  return {
    redis_version: REDIS_VERSION,
    server_name: 'orlop',
    orlop_version: VERSION,
    redis_mode: serverModeOf(client),
    tcp_port: client.socket.localPort ?? 0,
    availability_zone: client.host.thread.limits.zone ?? '',
  };
}

function processFields({ host: { thread } }: RespClient): Fields {
  operatingSystem ??= `${type()} ${release()} ${machine()}`;
  const seconds = Math.floor(process.uptime());
  return {
    os: operatingSystem,
    arch_bits: 64,
    process_id: process.pid,
    run_id: runIdOf(thread.store.runId),
    server_time_usec: Math.floor(thread.clock.nowMs()) * 1000,
    uptime_in_seconds: seconds,
    uptime_in_days: Math.floor(seconds / 86_400),
  };
}

function memoryFields(
  { memory, databases, peakBytes, policy }: Figures,
  client: RespClient,
): Fields {
  machineBytes ??= detectMachine().memoryBytes;
  const selected = databases.find(({ database }) => database === client.database);
  const parts = Object.entries(memory.bytes).map(([use, bytes]) => [`orlop_memory_${use}`, bytes]);
  return {
    ...withHuman('used_memory', memory.used_bytes),
    ...withHuman('used_memory_rss', memory.resident_bytes),
    ...withHuman('used_memory_peak', peakBytes),
    ...withHuman('total_system_memory', machineBytes),
    ...withHuman('maxmemory', memory.store_bytes),
    used_memory_dataset: memory.data_bytes,
    used_memory_overhead: memory.used_bytes - memory.data_bytes,
    mem_fragmentation_ratio: (memory.resident_bytes / memory.used_bytes).toFixed(2),
    ...Object.fromEntries(parts),
    orlop_policy: policy,
    orlop_database_bytes: selected?.bytes ?? 0,
    orlop_database_quota: selected?.quota_bytes ?? 0,
  };
}

function logFields({ log }: Figures): Fields {
  return {
    aof_enabled: Number(log !== undefined),
    aof_last_write_status: log?.state === 'full' || log?.state === 'failed' ? 'err' : 'ok',
    ...(log && { aof_current_size: log.bytes }),
  };
}

/** The Prometheus exporter needs all three fields, and publishes no average TTL for -1. */
function keyspaceFields({ databases, expiringKeys }: Figures): Fields {
  return Object.fromEntries(
    databases
      .filter(({ keys }) => keys > 0)
      .map(({ database, keys }) => {
        // The two counters are not read at one instant.
        const expires = Math.min(keys, expiringKeys[database] ?? 0);
        return [`db${database}`, `keys=${keys},expires=${expires},avg_ttl=-1`];
      }),
  );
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

const SECTIONS: readonly Section[] = [
  { name: 'Server', basic: basicServerFields, monitored: processFields },
  {
    name: 'Clients',
    measured: ({ connections, clients }, { host }) => ({
      connected_clients: connections,
      maxclients: host.thread.limits.maxConnections,
      ...clients,
    }),
  },
  {
    name: 'Memory',
    // Symfony's tag-aware adapter stores nothing unless it sees a policy that keeps its tags.
    basic: (client) => ({ maxmemory_policy: maxmemoryPolicyOf(client) }),
    measured: memoryFields,
  },
  {
    name: 'Persistence',
    // The port opens after the data log has been loaded. Clients wait for a cluster likewise.
    basic: (client) => ({ loading: Number(awaitsCluster(client)) }),
    measured: logFields,
  },
  {
    name: 'Stats',
    detail: 'requests',
    measured: ({ requestsPerSecond, stats }) => ({
      instantaneous_ops_per_sec: Math.round(requestsPerSecond),
      ...stats,
    }),
  },
  {
    name: 'Replication',
    basic: () => ({ role: 'master', connected_slaves: 0, master_repl_offset: 0 }),
  },
  {
    name: 'CPU',
    measured: ({ cpu }) => ({
      used_cpu_sys: (cpu.system / 1e6).toFixed(6),
      used_cpu_user: (cpu.user / 1e6).toFixed(6),
    }),
  },
  {
    name: 'Commandstats',
    detail: 'commands',
    measured: ({ commands }) =>
      Object.fromEntries(commands.map((it) => [`cmdstat_${it.name}`, commandLine(it)])),
  },
  {
    name: 'Errorstats',
    measured: ({ errors }) =>
      Object.fromEntries(
        Object.entries(errors).map(([code, count]) => [`errorstat_${code}`, `count=${count}`]),
      ),
  },
  {
    name: 'Latencystats',
    detail: 'commands',
    measured: ({ commands }) =>
      Object.fromEntries(
        commands
          .filter(({ percentilesUs }) => percentilesUs.length > 0)
          .map((it) => [`latency_percentiles_usec_${it.name}`, latencyLine(it)]),
      ),
  },
  {
    name: 'Cluster',
    basic: (client) => ({ cluster_enabled: Number(serverModeOf(client) === 'cluster') }),
  },
  { name: 'Keyspace', measured: keyspaceFields },
];

function maySeeStats({ principal }: RespClient): boolean {
  if (!(principal instanceof ClientPrincipal)) return true;
  return principal.privileges.checkOperation({ name: 'stats', category: 'monitor' }) === undefined;
}

function isSelected(section: string, names: readonly string[]): boolean {
  if (['ALL', 'EVERYTHING', section.toUpperCase()].some((name) => names.includes(name)))
    return true;
  return (names.length === 0 || names.includes('DEFAULT')) && !NOT_DEFAULT.includes(section);
}

/** Undefined if the sections need nothing from the main thread. */
function detailOf(sections: readonly Section[]): InfoDetail | undefined {
  const details = sections.map(({ measured, detail = 'gauges' }) => measured && detail);
  return (['commands', 'requests', 'gauges'] as const).find((it) => details.includes(it));
}

function linesOf(fields: Fields = {}): string {
  let lines = '';
  for (const name of Object.keys(fields)) lines += `${name}:${fields[name]}\r\n`;
  return lines;
}

/** By section and database. The connections that share a snapshot also share its text. */
const MEASURED_LINES = new WeakMap<Figures, Map<string, string>>();

function measuredLines({ name, measured }: Section, figures: Figures, client: RespClient): string {
  const lines = MEASURED_LINES.get(figures) ?? new Map<string, string>();
  MEASURED_LINES.set(figures, lines);
  return cached(lines, `${name} ${client.database}`, () => linesOf(measured?.(figures, client)));
}

export async function info(client: ConnectionState, args: Arguments): Promise<Reply> {
  const names = args.slice(1).map(keyword);
  const isMonitor = maySeeStats(client);
  const sections = SECTIONS.filter((it) => (isMonitor || it.basic) && isSelected(it.name, names));
  const detail = isMonitor ? detailOf(sections) : undefined;
  const figures = detail && (await fetchFigures(client, detail));
  const texts = sections.map((section) => {
    const { name, basic, monitored } = section;
    const own = linesOf(basic?.(client)) + linesOf(isMonitor ? monitored?.(client) : undefined);
    return `# ${name}\r\n${own}${figures ? measuredLines(section, figures, client) : ''}`;
  });
  return verbatim(texts.join('\r\n'));
}

function awaitsCluster({ host: { thread } }: RespClient): boolean {
  return thread.progress !== undefined && thread.view.topology === undefined;
}
