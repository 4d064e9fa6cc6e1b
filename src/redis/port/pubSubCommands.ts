/**
 * Redis' pub/sub commands. Subscriptions use the thread's table. PUBLISH is a native request, and
 * comes here only if it cannot take the path of `directPublish.ts`.
 */

import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { runBudgeted } from '../../pipeline/budgetedTask.js';
import { parseEventChannel } from '../../protocol/eventChannels.js';
import { type Message, readReceivers } from '../../protocol/pubsub.js';
import { error, push, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { encodeReply, ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { STATUS } from '../../protocol/status.js';
import { typedValueOf } from '../../protocol/typedValue.js';
import { FLAG_SHARDED, MAX_KEY_BYTES, OP_PUBLISH } from '../../protocol/wire.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { mayRead, type Subscriber } from '../../services/pubsub/subscriber.js';
import { type Kind, MAX_NAME_BYTES, nameOf } from '../../services/pubsub/subscriptions.js';
import type { Arguments } from '../engine/redisCommand.js';
import { helpFor, rowsOf } from './commandRows.js';
import { NO_CHANNEL_PERMISSION, subcommandError } from './errorReplies.js';
import {
  EncodedReplies,
  INVALIDATION_CHANNEL,
  type RespClient,
  type ServerCommand,
  SeveralReplies,
  SWITCH_CHANNEL,
} from './serverCommand.js';

const PREFIXES = { channel: '', pattern: 'p', sharded: 's' } as const;
const CONCURRENT_COUNTS = 64;
/**
 * A cluster client adds up the PUBSUB NUMSUB of all nodes, and a plain client asks one node. So the
 * subscribers of a cluster client count only on their own node. ioredis names them this way.
 */
const CLUSTER_CLIENT_NAME = /^(io)?redis-cluster/;

const row = rowsOf('pubsub');
const reading = rowsOf('pubsub', { category: 'read', countsAs: ['subscribe'] });

const subscribers = new WeakMap<RespClient, Subscriber>();
/** From this size on, the patterns that match a message share its encoded payload. */
const SHARED_PAYLOAD_BYTES = 1024;
/** The subscribers of a channel or pattern are served in a row, and share the encoded message. */
let last:
  | { message: Message; pattern: unknown; payload: Uint8Array; byVersion: EncodedReplies[] }
  | undefined;
const encodedPayloads = new WeakMap<Message, EncodedReplies>();
/** These hold the bytes of `last`. A push is copied at once. */
const writers = { 2: new ReplyWriter(2), 3: new ReplyWriter(3) };
const KEEP_BYTES = 16 * 1024;
const MESSAGE = Buffer.from('message');
const PATTERN_MESSAGE = Buffer.from('pmessage');
const SHARDED_MESSAGE = Buffer.from('smessage');
const NO_PAYLOAD = new Uint8Array(0);
const NO_PAYLOAD_BYTES = encodeReply(NO_PAYLOAD, 2).length;

function send(client: RespClient, message: Message, pattern?: Uint8Array): void {
  if (last?.message !== message || last.pattern !== pattern) {
    const { data } = typedValueOf({ value: message.payload, encoding: message.encoding });
    last = { message, pattern, payload: data, byVersion: [] };
  }
  const { payload } = last;
  const { channel, isSharded } = message;
  const isSplit = pattern !== undefined && payload.length >= SHARED_PAYLOAD_BYTES;
  let encoded = last.byVersion[client.version];
  if (encoded === undefined) {
    const head = pattern ? [PATTERN_MESSAGE, pattern] : [isSharded ? SHARDED_MESSAGE : MESSAGE];
    const writer = writers[client.version];
    writer.clear(KEEP_BYTES);
    writer.write(push([...head, channel, isSplit ? NO_PAYLOAD : payload]));
    if (isSplit) writer.truncate(writer.at - NO_PAYLOAD_BYTES);
    encoded = new EncodedReplies(writer.frame());
    last.byVersion[client.version] = encoded;
  }
  client.push(encoded);
  if (!isSplit) return;
  const rest = encodedPayloads.get(message) ?? new EncodedReplies(encodeReply(payload, 2));
  encodedPayloads.set(message, rest);
  client.push(rest);
}

/** Runs a command whose work is proportional to the names that it is given. */
function runForNames<T>(client: RespClient, action: string, names: Arguments, task: () => T) {
  const { pipeline } = client.host.thread;
  return runBudgeted({ pipeline, principal: client.principal, source: client, action }, () => {
    chargeObjects(names.length);
    chargeWork(names.reduce((sum, { length }) => sum + COST.key + length * COST.textByte, 0));
    return task();
  });
}

function subscriberOf(client: RespClient): Subscriber {
  const known = subscribers.get(client);
  if (known !== undefined) return known;
  const subscriber: Subscriber = {
    principal: () => client.principal,
    isCountedLocally: () => CLUSTER_CLIENT_NAME.test(client.name),
    send: (message, pattern) => {
      // As in Redis Cluster, a cluster client gets the events of each node from that node.
      const isElsewhere = client.host.kind === 'clusterPort' && message.isFromPeer;
      if (isElsewhere && parseEventChannel(message.channel) !== undefined) return;
      // A deferred message can outlast the subscriptions, and would then be taken for a reply.
      if (client.subscriptionCount > 0) send(client, message, pattern);
    },
    disconnect: (reason) => {
      client.push(error(`ERR the subscriptions have ended: ${reason}`));
      client.host.thread.timers.soon(() => client.socket.destroy());
    },
  };
  subscribers.set(client, subscriber);
  client.onReset(() => {
    subscribers.delete(client);
    client.host.thread.pubSub.subscriptions.removeAll(subscriber);
    client.subscriptionCount = 0;
  });
  return subscriber;
}

/** The connection's channels, patterns and sharded channels, as CLIENT LIST counts them. */
export function subscriptionFields(client: RespClient): string {
  const subscriber = subscribers.get(client);
  const count = (kind: Kind): number =>
    subscriber === undefined
      ? 0
      : client.host.thread.pubSub.subscriptions.of(subscriber, kind).size;
  return `sub=${count('channel')} psub=${count('pattern')} ssub=${count('sharded')}`;
}

const bytesOf = (name: string): Buffer => Buffer.from(name, 'latin1');

/** Channels and patterns share the count in the reply; sharded channels have their own. */
function confirmation(client: RespClient, command: string, kind: Kind, name?: string): Reply {
  const { subscriptions } = client.host.thread.pubSub;
  const sizeOf = (of: Kind): number => subscriptions.of(subscriberOf(client), of).size;
  const plain = sizeOf('channel') + sizeOf('pattern');
  const sharded = sizeOf('sharded');
  client.subscriptionCount = plain + sharded;
  const count = kind === 'sharded' ? sharded : plain;
  return push([command, name === undefined ? null : bytesOf(name), count]);
}

function checkLengths(names: Arguments, maxBytes: number): void {
  if (names.some(({ length }) => length > maxBytes))
    throw new ReplyError(`ERR channel name or pattern is longer than ${maxBytes} bytes`);
}

/** The node's own channels are open, but what clients publish there still needs the permission. */
function maySubscribe(principal: ClientPrincipal, kind: Kind, name: Buffer): boolean {
  if (kind === 'pattern' || mayRead(principal, name)) return true;
  return kind === 'channel' && [INVALIDATION_CHANNEL, SWITCH_CHANNEL].includes(nameOf(name));
}

function checkReadable({ principal }: RespClient, channels: Arguments): void {
  if (channels.every((channel) => mayRead(principal, channel))) return;
  if (principal instanceof ClientPrincipal) principal.recordRefusal('role', 'pubsub');
  throw new ReplyError(NO_CHANNEL_PERMISSION);
}

function subscribeCommand(kind: Kind, summary: string): ServerCommand {
  const command = `${PREFIXES[kind]}subscribe`;
  const subscribe = (client: RespClient, args: Arguments): SeveralReplies => {
    const { subscriptions } = client.host.thread.pubSub;
    checkLengths(args.slice(1), MAX_NAME_BYTES[kind]);
    // The subscriptions of a closed client would never be removed.
    if (client.isClosed) return new SeveralReplies([]);
    const subscriber = subscriberOf(client);
    const names = args.slice(1).map(nameOf);
    if (!subscriptions.hasRoom(subscriber, kind, names))
      throw new ReplyError('ERR too many subscriptions');
    const replies = names.map((name) => {
      subscriptions.add(subscriber, kind, name);
      return confirmation(client, command, kind, name);
    });
    return new SeveralReplies(replies);
  };
  const run: ServerCommand['run'] = (client, args) =>
    runForNames(client, command, args, () => subscribe(client, args));
  return reading(command, -2, summary, run, {
    isAllowedWhenSubscribed: true,
    refusesChannel: (principal, [, ...names]) =>
      !names.every((it) => maySubscribe(principal, kind, it)),
  });
}

function unsubscribeCommand(kind: Kind, summary: string): ServerCommand {
  const command = `${PREFIXES[kind]}unsubscribe`;
  const unsubscribe = (client: RespClient, args: Arguments): Reply | SeveralReplies => {
    const { subscriptions } = client.host.thread.pubSub;
    const subscriber = subscriberOf(client);
    const names =
      args.length > 1 ? args.slice(1).map(nameOf) : [...subscriptions.of(subscriber, kind)];
    if (names.length === 0) return confirmation(client, command, kind);
    const replies = names.map((name) => {
      subscriptions.remove(subscriber, kind, name);
      return confirmation(client, command, kind, name);
    });
    return new SeveralReplies(replies);
  };
  const run: ServerCommand['run'] = (client, args) =>
    runForNames(client, command, args, () => unsubscribe(client, args));
  return row(command, -1, summary, run, { isAllowedWhenSubscribed: true });
}

function publishCommand(name: string, flags: number, summary: string): ServerCommand {
  const run = async (client: RespClient, args: Arguments): Promise<number> => {
    const [, key, value] = args as [Buffer, Buffer, Buffer];
    checkLengths([key], MAX_KEY_BYTES);
    const response = await client.request({ opcode: OP_PUBLISH, flags, key, value });
    if (response.status === STATUS.FORBIDDEN) throw new ReplyError(NO_CHANNEL_PERMISSION);
    return readReceivers(response);
  };
  const refusesChannel = ({ callLimits }: ClientPrincipal, args: Arguments): boolean =>
    callLimits.checkChannel(args[1] as Buffer, args[2] as Buffer)?.rule === 'role';
  const traits = { category: 'write', isAuthorizedByPipeline: true, refusesChannel } as const;
  return row(name, 3, summary, run, { ...traits, countsAs: ['publish'] });
}

function channelsCommand(name: string, kind: Kind, summary: string): ServerCommand {
  return reading(`pubsub|${name}`, -2, summary, async (client, args) => {
    if (args.length > 3) throw subcommandError('PUBSUB', args);
    checkLengths(args.slice(2), MAX_NAME_BYTES.pattern);
    const names = await client.host.thread.pubSub.list(client.principal, kind, args[2] ?? '*');
    return names.map(bytesOf);
  });
}

function countCommand(name: string, kind: Kind, summary: string): ServerCommand {
  return reading(`pubsub|${name}`, -2, summary, async (client, args) => {
    const channels = args.slice(2);
    checkLengths(channels, MAX_NAME_BYTES[kind]);
    await runForNames(client, 'pubsub', channels, () => checkReadable(client, channels));
    const reply: Reply[] = [];
    // A slice at a time bounds the requests that one command has between threads and nodes.
    for (let at = 0; at < channels.length && !client.isClosed; at += CONCURRENT_COUNTS) {
      const counts = channels
        .slice(at, at + CONCURRENT_COUNTS)
        .map(async (channel) => [channel, await client.host.thread.pubSub.count(kind, channel)]);
      reply.push(...(await Promise.all(counts)).flat());
    }
    return reply;
  });
}

async function countPatterns({ host, principal }: RespClient): Promise<Reply> {
  return (await host.thread.pubSub.list(principal, 'pattern', '*')).length;
}

export const PUBSUB_COMMANDS: readonly ServerCommand[] = [
  subscribeCommand('channel', 'Listens for the messages of channels.'),
  subscribeCommand('pattern', 'Listens for the messages of channels that match patterns.'),
  subscribeCommand('sharded', 'Listens for the messages of sharded channels.'),
  unsubscribeCommand('channel', 'Stops listening to some or all channels.'),
  unsubscribeCommand('pattern', 'Stops listening to some or all patterns.'),
  unsubscribeCommand('sharded', 'Stops listening to some or all sharded channels.'),
  publishCommand('publish', 0, 'Sends a message to a channel on all nodes.'),
  publishCommand('spublish', FLAG_SHARDED, 'Sends a message to a sharded channel on all nodes.'),
  channelsCommand('channels', 'channel', 'Lists the channels that have subscribers.'),
  channelsCommand('shardchannels', 'sharded', 'Lists the sharded channels that have subscribers.'),
  countCommand('numsub', 'channel', 'Counts the subscribers of channels.'),
  countCommand('shardnumsub', 'sharded', 'Counts the subscribers of sharded channels.'),
  reading('pubsub|numpat', 2, 'Counts the distinct patterns that have subscribers.', countPatterns),
  row('pubsub|help', 2, 'Lists the subcommands.', () => helpFor(PUBSUB_COMMANDS)),
];
