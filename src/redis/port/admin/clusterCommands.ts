/**
 * The commands with which Redis Cluster clients find the node of a key. The plain port refuses them
 * as a single Redis does, because some clients choose their mode by the reply.
 */
import { STANDALONE } from '../../../admin/diagnostics/messages.js';
import { SLOTS } from '../../../base/slot.js';
import { map, OK, type Reply, ReplyError, verbatim } from '../../../protocol/resp/reply.js';
import { encodeReply } from '../../../protocol/resp/replyWriter.js';
import { argument } from '../../engine/arguments.js';
import { routedKey } from '../keyedCommands.js';
import { EncodedReplies, type RespClient, type ServerCommand } from '../serverCommand.js';
import { type Master, nodeIdOf, type SlotMap, type SlotRange } from './slotMap.js';
import { READ_ONLY, SlotRouting } from './slotRouting.js';

/** Throws `ReplyError` on the plain port. */
export function checkClusterSupport({ host }: RespClient): void {
  if (host.kind === 'port') throw new ReplyError('ERR This instance has cluster support disabled');
}

/** The mode that INFO and HELLO report. */
export function serverModeOf({ host }: RespClient): 'cluster' | 'standalone' {
  const hasSlots = host.thread.view.topology?.partitioner !== 'range';
  return host.kind === 'clusterPort' && hasSlots ? 'cluster' : 'standalone';
}

function rangesOf({ ranges }: SlotMap, master: Master): SlotRange[] {
  return ranges.filter((range) => range.master === master);
}

function slotsReply({ ranges }: SlotMap): Reply {
  return ranges.map(({ first, last, master: { host, port, id } }) => [
    first,
    last,
    [host, port, id, map([])],
  ]);
}

function shardsReply(slotMap: SlotMap): Reply {
  return slotMap.masters.map((master) => {
    const { id, port, host, isAlive } = master;
    const health = isAlive ? 'online' : 'fail';
    const node = { id, port, ip: host, endpoint: host, role: 'master', 'replication-offset': 0 };
    const slots = rangesOf(slotMap, master).flatMap(({ first, last }) => [first, last]);
    return map(['slots', slots, 'nodes', [map(Object.entries({ ...node, health }).flat())]]);
  });
}

function nodesReply(slotMap: SlotMap): Reply {
  const lines = slotMap.masters.map((master) => {
    const { id, host, port, gossipPort, isAlive } = master;
    const flags = `${master === slotMap.self ? 'myself,' : ''}master${isAlive ? '' : ',fail'}`;
    const link = isAlive ? 'connected' : 'disconnected';
    const slots = rangesOf(slotMap, master).map(({ first, last }) =>
      first === last ? ` ${first}` : ` ${first}-${last}`,
    );
    const address = `${host}:${port}@${gossipPort}`;
    return `${id} ${address} ${flags} - 0 0 ${slotMap.epoch} ${link}${slots.join('')}\n`;
  });
  return verbatim(lines.join(''));
}

function infoReply({ masters, ranges, failedSlots, epoch }: SlotMap): Reply {
  const fields = {
    // As with `cluster-require-full-coverage no`: the other slots are still served.
    state: 'ok',
    slots_assigned: SLOTS,
    slots_ok: SLOTS - failedSlots,
    slots_fail: failedSlots,
    known_nodes: masters.length,
    size: new Set(ranges.map(({ master }) => master)).size,
    current_epoch: epoch,
    my_epoch: epoch,
  };
  const lines = Object.entries(fields).map(([name, value]) => `cluster_${name}:${value}\r\n`);
  return verbatim(lines.join(''));
}

/** Encodes a reply once for each slot map and protocol version: it has many ranges. */
function cached(build: (slotMap: SlotMap) => Reply): ServerCommand['run'] {
  const caches = { 2: new WeakMap<SlotMap, Uint8Array>(), 3: new WeakMap<SlotMap, Uint8Array>() };
  return (client) => {
    const slotMap = SlotRouting.of(client).mapFor(client);
    const cache = caches[client.version];
    const bytes = cache.get(slotMap) ?? encodeReply(build(slotMap), client.version);
    cache.set(slotMap, bytes);
    return new EncodedReplies(bytes);
  };
}

function setReadOnly(client: RespClient): Reply {
  if (!READ_ONLY.has(client)) client.onReset(() => READ_ONLY.delete(client));
  READ_ONLY.set(client, true);
  return OK;
}

const COMMON = { group: 'cluster', category: undefined, arity: 2 } as const;

const COMMANDS: readonly ServerCommand[] = [
  {
    ...COMMON,
    name: 'cluster|slots',
    summary: 'Lists the slot ranges with the address of their master.',
    run: cached(slotsReply),
  },
  {
    ...COMMON,
    name: 'cluster|shards',
    summary: 'Lists the masters with their slot ranges.',
    run: cached(shardsReply),
  },
  {
    ...COMMON,
    name: 'cluster|nodes',
    summary: 'Lists the masters with their slot ranges, as text.',
    run: cached(nodesReply),
  },
  {
    ...COMMON,
    name: 'cluster|info',
    summary: 'Reports the state and size of the cluster.',
    run: cached(infoReply),
  },
  {
    ...COMMON,
    name: 'cluster|keyslot',
    arity: 3,
    summary: 'Returns the slot of a key in the selected database.',
    run: (client, args) => routedKey(client, argument(args, 2)).slot,
  },
  {
    ...COMMON,
    name: 'cluster|myid',
    summary: 'Returns the id of this node: the SHA-1 of its name.',
    run: ({ host }) => nodeIdOf(host.thread.view.self || STANDALONE),
  },
  {
    ...COMMON,
    name: 'readonly',
    arity: 1,
    summary: 'Forwards commands in place of redirecting them.',
    run: setReadOnly,
  },
  {
    ...COMMON,
    name: 'readwrite',
    arity: 1,
    summary: 'Undoes `READONLY`.',
    run(client) {
      if (READ_ONLY.has(client)) READ_ONLY.set(client, false);
      return OK;
    },
  },
];

export const CLUSTER_COMMANDS = COMMANDS.map(
  (command): ServerCommand => ({
    ...command,
    run(client, args) {
      checkClusterSupport(client);
      return command.run(client, args);
    },
  }),
);
