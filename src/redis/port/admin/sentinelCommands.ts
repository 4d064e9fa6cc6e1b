/** The subcommands of SENTINEL with which clients find a node. */
import { map, NULL_ARRAY, type Reply, ReplyError } from '../../../protocol/resp/reply.js';
import { QUOTED_BYTES } from '../../engine/commandTable.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { helpFor, rowsOf } from '../commandRows.js';
import type { RespClient, ServerCommand } from '../serverCommand.js';
import { type Instance, mastersOf, sentinelsOf } from './sentinel.js';
import { localAddressOf, nodeIdOf } from './slotMap.js';

function mastersFor({ host: { thread, kind }, socket }: RespClient) {
  if (kind !== 'port')
    throw new ReplyError('ERR SENTINEL needs a connection to the plain Redis port');
  if (thread.progress !== undefined) return mastersOf(thread);
  return mastersOf(thread, { id: thread.view.name, ...localAddressOf(socket) });
}

const nameIn = (args: Arguments): string => args[2]?.toString('latin1', 0, QUOTED_BYTES) ?? '';

/**
 * Undefined only for a name that does not exist, because Predis then asks no other sentinel. Throws
 * `ReplyError` if this node knows no master for the name. No reply suits every client: redis-rb
 * 4.8.0 asks the next sentinel after a null, but raises `IDONTKNOW`.
 */
function findMaster(client: RespClient, args: Arguments): Instance | undefined {
  const byName = mastersFor(client);
  const master = byName.get(nameIn(args));
  if (master === undefined && byName.has(nameIn(args)))
    throw new ReplyError('IDONTKNOW this node knows no master for that name; ask another sentinel');
  return master;
}

function requireMaster(client: RespClient, args: Arguments): Instance {
  const master = findMaster(client, args);
  if (master === undefined) throw new ReplyError('ERR No such master with that name');
  return master;
}

function otherSentinels({ host: { thread } }: RespClient): Instance[] {
  return sentinelsOf(thread.view).filter(({ id }) => id !== thread.view.self);
}

/** As in Sentinel, all values are strings. */
function describe(name: string, { id, host, port }: Instance, more: object): Reply {
  const fields = { name, ip: host, port, runid: nodeIdOf(id), ...more };
  return map(Object.entries(fields).flat().map(String));
}

function describeMaster(client: RespClient, name: string, master: Instance): Reply {
  const { topology } = client.host.thread.view;
  return describe(name, master, {
    flags: 'master',
    'role-reported': 'master',
    'config-epoch': topology?.version ?? 0,
    'num-slaves': 0,
    'num-other-sentinels': otherSentinels(client).length,
    quorum: Math.floor((topology?.target.members.length ?? 1) / 2) + 1,
  });
}

function address(client: RespClient, args: Arguments): Reply {
  const master = findMaster(client, args);
  return master === undefined ? NULL_ARRAY : [master.host, String(master.port)];
}

/** redis-py asks its next sentinel if a name is missing here, but not after an error. */
function masters(client: RespClient): Reply {
  return [...mastersFor(client)].flatMap(([name, master]) =>
    master === undefined ? [] : [describeMaster(client, name, master)],
  );
}

function sentinels(client: RespClient, args: Arguments): Reply {
  requireMaster(client, args);
  return otherSentinels(client).map((it) => describe(nodeIdOf(it.id), it, { flags: 'sentinel' }));
}

function replicas(client: RespClient, args: Arguments): Reply {
  requireMaster(client, args);
  return [];
}

const row = rowsOf('sentinel');

export const SENTINEL_COMMANDS: readonly ServerCommand[] = [
  row(
    'sentinel|get-master-addr-by-name',
    3,
    'Returns the address of the node for a name.',
    address,
  ),
  row('sentinel|master', 3, 'Describes the node for a name.', (client, args) =>
    describeMaster(client, nameIn(args), requireMaster(client, args)),
  ),
  row('sentinel|masters', 2, 'Describes the node for each name.', masters),
  row('sentinel|sentinels', 3, 'Lists the other live nodes.', sentinels),
  row('sentinel|replicas', 3, 'Lists nothing, because every node takes writes.', replicas),
  row('sentinel|slaves', 3, 'The same as `SENTINEL REPLICAS`.', replicas),
  row('sentinel|help', 2, 'Lists the subcommands.', () => helpFor(SENTINEL_COMMANDS)),
];
