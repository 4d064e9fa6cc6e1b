/** The commands that report on the node. */
import { DATABASES } from '../../../base/databases.js';
import { SLOW_LOG_ENTRIES } from '../../../pipeline/slowLog.js';
import { map, OK, type Reply, ReplyError } from '../../../protocol/resp/reply.js';
import { argument, parseAtLeast } from '../../../redis/datatypes/arguments.js';
import { matchesGlob } from '../../../redis/datatypes/glob.js';
import type { Arguments } from '../../../redis/datatypes/redisCommand.js';
import { inTurn } from '../inTurn.js';
import type { RespClient, ServerCommand } from '../serverCommand.js';
import { info, maxmemoryPolicyOf } from './info.js';
import { fetchDiagnostic } from './mainThreadRequests.js';

const DEFAULT_SLOWLOG_COUNT = 10;

/** The Redis parameters that have a counterpart, with its value. */
async function parametersOf(client: RespClient): Promise<Record<string, string | number>> {
  const { settings, log } = await client.host.thread.handleAdmin('getStats', null);
  const { maxConnections, slowlogThresholdMs = Number.POSITIVE_INFINITY } =
    client.host.thread.limits;
  return {
    appendonly: log === undefined ? 'no' : 'yes',
    ...(log && { appendfsync: log.fsync }),
    databases: DATABASES,
    'io-threads': Math.max(1, settings.threads),
    maxclients: maxConnections,
    maxmemory: settings.memory_bytes,
    'maxmemory-policy': maxmemoryPolicyOf(client),
    'notify-keyspace-events': '',
    port: client.socket.localPort ?? 0,
    save: '',
    'slowlog-log-slower-than': Number.isFinite(slowlogThresholdMs) ? slowlogThresholdMs * 1000 : -1,
    'slowlog-max-len': SLOW_LOG_ENTRIES,
  };
}

async function getConfig(client: RespClient, args: Arguments): Promise<Reply> {
  const parameters = Object.entries(await parametersOf(client));
  const matching = await inTurn(client, 'config|get', () => {
    const patterns = args.slice(2).map((bytes) => Buffer.from(bytes.toString().toLowerCase()));
    return parameters.filter(([name]) => {
      const text = Buffer.from(name);
      return patterns.some((pattern) => matchesGlob(pattern, text));
    });
  });
  return map(matching.flat().map(String));
}

/** An entry's id is its time in milliseconds, because the threads keep separate logs. */
async function getSlowLog(client: RespClient, args: Arguments): Promise<Reply> {
  if (args.length > 3) {
    const text = `unknown subcommand or wrong number of arguments for '${argument(args, 1)}'`;
    throw new ReplyError(`ERR ${text}. Try SLOWLOG HELP.`);
  }
  const message = 'ERR count should be greater than or equal to -1';
  const count = args[2] ? parseAtLeast(args[2], -1, message) : DEFAULT_SLOWLOG_COUNT;
  const { requests } = await fetchDiagnostic(client, 'slowlog');
  return requests.slice(0, count < 0 ? undefined : count).map((request) => {
    const { time_ms, duration_ms, command, key, key_base64 } = request;
    const name = key_base64 === undefined ? key : Buffer.from(key_base64, 'base64');
    const words = [...command.split('|'), ...(name === undefined ? [] : [name])];
    const times = [time_ms, time_ms / 1000, duration_ms * 1000].map(Math.floor);
    return [...times, words, request.client, ''];
  });
}

export const MONITORING_COMMANDS: readonly ServerCommand[] = [
  {
    name: 'info',
    arity: -1,
    group: 'server',
    category: undefined,
    summary: 'Describes the node. Its statistics need the `monitor` permission.',
    run: info,
  },
  {
    name: 'config|get',
    arity: -3,
    group: 'server',
    category: 'monitor',
    countsAs: ['config'],
    summary: 'Returns the Redis parameters that have a counterpart in Orlop.',
    run: getConfig,
  },
  {
    name: 'config|resetstat',
    arity: 2,
    group: 'server',
    category: 'admin',
    countsAs: ['stats'],
    summary: 'Resets the statistics of `INFO` on the node, but not its metrics.',
    async run({ host }) {
      await host.thread.handleAdmin('resetRespActivity', null);
      return OK;
    },
  },
  {
    name: 'slowlog|get',
    arity: -2,
    group: 'server',
    category: 'monitor',
    countsAs: ['slowlog'],
    summary: 'Lists the latest slow requests of the node.',
    run: getSlowLog,
  },
  {
    name: 'slowlog|len',
    arity: 2,
    group: 'server',
    category: 'monitor',
    countsAs: ['slowlog'],
    summary: 'Counts the entries of the slow log.',
    run: async (client) => (await fetchDiagnostic(client, 'slowlog')).requests.length,
  },
  {
    name: 'slowlog|reset',
    arity: 2,
    group: 'server',
    category: 'admin',
    countsAs: ['slowlog'],
    summary: 'Empties the slow log of the node.',
    async run({ host }) {
      await host.thread.handleAdmin('actOnThreads', { kind: 'resetSlowLog' });
      return OK;
    },
  },
  {
    name: 'time',
    arity: 1,
    group: 'server',
    category: undefined,
    summary: 'Returns the time of the node, to the millisecond.',
    run({ host }) {
      const nowMs = Math.floor(host.thread.clock.nowMs());
      return [String(Math.floor(nowMs / 1000)), String((nowMs % 1000) * 1000)];
    },
  },
];
