/** The commands that report on the node, and CONFIG. */
import { OK, type Reply } from '../../../protocol/resp/reply.js';
import { parseAtLeast } from '../../engine/arguments.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { rowsOf } from '../commandRows.js';
import type { ConnectionCommand } from '../connectionState.js';
import { subcommandError } from '../errorReplies.js';
import type { RespClient } from '../serverCommand.js';
import { getConfig, setConfig } from './configCommands.js';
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

async function countSlowLog(client: RespClient): Promise<Reply> {
  return (await fetchDiagnostic(client, 'slowlog')).requests.length;
}

async function resetSlowLog({ host }: RespClient): Promise<Reply> {
  await host.thread.handleAdmin('actOnThreads', { kind: 'resetSlowLog' });
  return OK;
}

async function resetStats({ host }: RespClient): Promise<Reply> {
  await host.thread.handleAdmin('resetRespActivity', null);
  return OK;
}

const row = rowsOf('server');
const SLOWLOG = { category: 'monitor', countsAs: ['slowlog'] } as const;

export const MONITORING_COMMANDS: readonly ConnectionCommand[] = [
  row('info', -1, 'Describes the node. Its statistics need the `monitor` permission.', info),
  row(
    'role',
    1,
    'Describes the node as a master without replicas, because every node takes writes.',
    () => ['master', 0, []],
  ),
  row(
    'config|get',
    -3,
    'Returns the settings of the node, and the Redis parameters that have a counterpart.',
    getConfig,
    { category: 'monitor', countsAs: ['config'] },
  ),
  row('config|set', -4, 'Changes settings of the node.', setConfig, {
    category: 'admin',
    countsAs: ['config', 'change_config'],
  }),
  row(
    'config|resetstat',
    2,
    'Resets the statistics of `INFO` on the node, but not its metrics.',
    resetStats,
    { category: 'admin', countsAs: ['stats'] },
  ),
  row('slowlog|get', -2, 'Lists the latest slow requests of the node.', getSlowLog, SLOWLOG),
  row('slowlog|len', 2, 'Counts the entries of the slow log.', countSlowLog, SLOWLOG),
  row('slowlog|reset', 2, 'Empties the slow log of the node.', resetSlowLog, {
    ...SLOWLOG,
    category: 'admin',
  }),
  row('time', 1, 'Returns the time of the node, to the millisecond.', ({ host }) => {
    const nowMs = Math.floor(host.thread.clock.nowMs());
    return [String(Math.floor(nowMs / 1000)), String((nowMs % 1000) * 1000)];
  }),
];
