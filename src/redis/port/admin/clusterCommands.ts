import { SLOTS } from '../../../base/slot.js';
import { map, type Reply, ReplyError, verbatim } from '../../../protocol/resp/reply.js';
import { encodeReply } from '../../../protocol/resp/replyWriter.js';
import { argument } from '../../engine/arguments.js';
import { routedKey } from '../keyedCommands.js';
import { EncodedReplies, type RespClient, type ServerCommand } from '../serverCommand.js';
import { type Master, nodeIdOf, type SlotMap, type SlotRange } from './slotMap.js';
import { SlotRouting } from './slotRouting.js';

type Run = ServerCommand['run'];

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
function cached(build: (slotMap: SlotMap) => Reply): Run {
  const caches = { 2: new WeakMap<SlotMap, Uint8Array>(), 3: new WeakMap<SlotMap, Uint8Array>() };
  return (client) => {
    const slotMap = SlotRouting.of(client).mapFor(client);
    const cache = caches[client.version];
    const bytes = cache.get(slotMap) ?? encodeReply(build(slotMap), client.version);
    cache.set(slotMap, bytes);
    return new EncodedReplies(bytes);
  };
}

const keySlot: Run = (client, args) => routedKey(client, argument(args, 2)).slot;
const myId: Run = ({ host }) => nodeIdOf(host.thread.view.name);

function row(name: string, arity: number, summary: string, run: Run): ServerCommand {
  const checked: Run = (client, args) => {
    checkClusterSupport(client);
    return run(client, args);
  };
  return { name, arity, summary, group: 'cluster', category: undefined, run: checked };
}

export const CLUSTER_COMMANDS = [
  row(
    'cluster|slots',
    2,
    'Lists the slot ranges with the address of their master.',
    cached(slotsReply),
  ),
  row('cluster|shards', 2, 'Lists the masters with their slot ranges.', cached(shardsReply)),
  row('cluster|nodes', 2, 'Lists the masters with their slot ranges, as text.', cached(nodesReply)),
  row('cluster|info', 2, 'Reports the state and size of the cluster.', cached(infoReply)),
  row('cluster|keyslot', 3, 'Returns the slot of a key in the selected database.', keySlot),
  row('cluster|myid', 2, 'Returns the id of this node: the SHA-1 of its name.', myId),
];
