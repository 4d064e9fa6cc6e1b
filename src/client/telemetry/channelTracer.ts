/** Publishes a client's operations on the tracing channels of `node:diagnostics_channel`. */
import { AsyncResource } from 'node:async_hooks';
import { type TracingChannel, tracingChannel } from 'node:diagnostics_channel';
import { commandOf, usesDatabase } from '../../protocol/commands.js';
import type { Request } from '../../protocol/request.js';
import { decodeCall } from '../../protocol/resp/call.js';
import { readText } from '../../protocol/text.js';
import { NAMESPACE_STRONG, OP_CALL, OP_CLEAR } from '../../protocol/wire.js';
import type { Batch } from '../calls/batchCall.js';
import type { ContactedNode, LastContact } from '../calls/call.js';
import type {
  Operation,
  Subject,
  Task,
  TraceMessage,
  Tracer,
  TracingChannelName,
} from './tracing.js';

type Channel = TracingChannel<unknown, TraceMessage>;
type Server = Pick<TraceMessage, 'serverAddress' | 'serverPort' | 'node'>;
type Details = Omit<TraceMessage, keyof Server | 'run'>;

const channelOf = (name: TracingChannelName): Channel => tracingChannel(`orlop:${name}`);

const CALLS = channelOf('call');
const LOCKS = channelOf('lock');
const CHANNELS: Readonly<Record<Operation, Channel>> = {
  getOrSet: channelOf('getOrSet'),
  getOrSetMany: channelOf('getOrSet'),
  load: channelOf('load'),
  lock: LOCKS,
  unlock: LOCKS,
};

/** `TracingChannel.hasSubscribers` needs Node 20.13. */
const hasSubscribers = ({ start, end, asyncStart, asyncEnd, error }: Channel): boolean =>
  start.hasSubscribers ||
  end.hasSubscribers ||
  asyncStart.hasSubscribers ||
  asyncEnd.hasSubscribers ||
  error.hasSubscribers;

const nameOf = (opcode: number): string => commandOf(opcode)?.name.toUpperCase() ?? 'UNKNOWN';

/** The name of a Redis command. A mistaken one, such as `SET key value`, could hold a value. */
function redisNameOf({ value }: Request): string {
  const name = readText(decodeCall(value as Uint8Array)?.commands[0]?.[0] ?? new Uint8Array(0));
  return /^[a-z_]{1,32}$/i.test(name) ? name.toUpperCase() : nameOf(OP_CALL);
}

function serverOf({ url, name }: ContactedNode): Server {
  const { hostname, port, protocol } = new URL(url);
  const serverPort = Number(port || (protocol === 'wss:' ? 443 : 80));
  return { serverAddress: hostname.replace(/^\[|\]$/g, ''), serverPort, node: name };
}

const servers = new WeakMap<ContactedNode, Server>();

function setServer(message: TraceMessage, node: ContactedNode): void {
  // A node may advertise an invalid address, which must not replace the error of its calls.
  if (!servers.has(node) && URL.canParse(node.url)) servers.set(node, serverOf(node));
  Object.assign(message, servers.get(node));
}

export class ChannelTracer implements Tracer {
  readonly #server: Server;

  constructor(url: string) {
    this.#server = serverOf({ url });
  }

  get tracesCalls(): boolean {
    return hasSubscribers(CALLS);
  }

  get tracesGetOrSet(): boolean {
    return hasSubscribers(CHANNELS.getOrSet);
  }

  bind<F extends (...args: never[]) => unknown>(task: F): F {
    // `AsyncResource.bind` is many times slower.
    const resource = new AsyncResource('orlop');
    return ((...args) => resource.runInAsyncScope(() => task(...args))) as F;
  }

  call<T>(
    request: Request,
    result: Promise<T>,
    contact: LastContact,
    inDatabase?: number,
  ): Promise<T> {
    const { opcode, namespace, key } = request;
    const operation = opcode === OP_CALL ? redisNameOf(request) : nameOf(opcode);
    const inCache = usesDatabase(opcode) || opcode === OP_CLEAR ? inDatabase : undefined;
    const database = namespace === NAMESPACE_STRONG ? 'strong' : inCache;
    // In place of a key, these have a value, a password or a mistaken name.
    const hasKey = !/^(AUTH|ECHO|PING|CALL)$/.test(operation);
    const details = { operation, database, key: hasKey ? key : undefined } as const;
    return this.#publish(CALLS, details, () => result, contact);
  }

  batch<T>(
    { opcode, keys }: Batch<T>,
    result: Promise<T>,
    contact: LastContact,
    database: number,
  ): Promise<T> {
    const operation = nameOf(opcode);
    const details = { operation, database, batchSize: keys.length };
    return this.#publish(CALLS, details, () => result, contact);
  }

  trace<T>(operation: Operation, subject: Subject, task: Task<T>): Promise<T> {
    const channel = CHANNELS[operation];
    if (!hasSubscribers(channel)) return task();
    const { key, database = 'strong', contact } = subject;
    return this.#publish(channel, { operation, database, key }, task, contact);
  }

  async #publish<T>(
    channel: Channel,
    details: Details,
    task: Task<T>,
    contact?: LastContact,
  ): Promise<T> {
    // It bypasses `tracePromise`, which would put it into the message.
    let result: T | undefined;
    const run = async (): Promise<void> => {
      try {
        result = await task(message);
      } finally {
        if (contact?.node !== undefined) setServer(message, contact.node);
      }
    };
    const message: TraceMessage = Object.assign(details, this.#server, { run });
    await channel.tracePromise(() => message.run(), message);
    return result as T;
  }
}
