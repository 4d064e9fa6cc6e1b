/** The commands that report on the node. */
import { OK, type Reply } from '../../../protocol/resp/reply.js';
import { parseAtLeast } from '../../engine/arguments.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { subcommandError } from '../errorReplies.js';
import type { RespClient, ServerCommand } from '../serverCommand.js';
import { CONFIG_COMMANDS } from './configCommands.js';
import { info } from './info.js';
import { fetchDiagnostic } from './mainThreadRequests.js';

const DEFAULT_SLOWLOG_COUNT = 10;

async function getSlowLog(client: RespClient, args: Arguments): Promise<Reply> {
  if (args.length > 3) throw subcommandError('SLOWLOG', args);
  const message = 'ERR count should be greater than or equal to -1';
  const count = args[2] ? parseAtLeast(args[2], -1, message) : DEFAULT_SLOWLOG_COUNT;
  const { requests } = await fetchDiagnostic(client, 'slowlog');
  return requests.slice(0, count < 0 ? undefined : count).map((request) => {
    const { id, time_ms, duration_ms, command, key, key_base64 } = request;
    const name = key_base64 === undefined ? key : Buffer.from(key_base64, 'base64');
    const words = [...command.split('|'), ...(name === undefined ? [] : [name])];
    const times = [time_ms / 1000, duration_ms * 1000].map(Math.floor);
    return [id, ...times, words, request.client, ''];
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
    name: 'role',
    arity: 1,
    group: 'server',
    category: undefined,
    summary: 'Describes the node as a master without replicas, because every node takes writes.',
    run: () => ['master', 0, []],
  },
  ...CONFIG_COMMANDS,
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
