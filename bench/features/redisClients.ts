/** ioredis and node-redis behind one interface, so that a row states its Redis commands once. */
import { Cluster, Redis as IoRedis } from 'ioredis';
import { createClient } from 'redis';

type Argument = string | number;
/** `name` is in lower case. */
type Send = (name: string, ...args: Argument[]) => Promise<unknown>;
type Command = readonly [name: string, ...args: Argument[]];
type Listener = (message: string) => void;

export interface Subscriber {
  /** Resolves to the function that unsubscribes. */
  listen(channel: string, listener: Listener, isPattern?: boolean): Promise<() => Promise<unknown>>;
  close(): unknown;
}

export interface Redis {
  readonly library: 'ioredis' | 'node-redis';
  /** Redis Cluster takes the keys of one command from one slot only. */
  readonly isCluster: boolean;
  readonly url: string;
  /** The library's own object. */
  readonly client: object;
  readonly send: Send;
  /** Sends to each master. */
  readonly masters: readonly Send[];
  multi(...commands: Command[]): Promise<unknown[]>;
  openSubscriber(): Promise<Subscriber>;
  /** Opens another connection of the same kind. */
  reopen(): Promise<Redis>;
  close(): unknown;
}

/** ioredis pipelines automatically only through the methods that are named after commands. */
function senderOf(client: object): Send {
  const methods = client as Record<string, (...args: Argument[]) => Promise<unknown>>;
  return (name, ...args) => (methods[name] as (typeof methods)[string])(...args);
}

function ioredisSubscriber(client: IoRedis | Cluster): Subscriber {
  const listeners = new Map<string, Listener>();
  client.on('message', (channel: string, message: string) => listeners.get(channel)?.(message));
  client.on('pmessage', (pattern: string, _: string, text: string) =>
    listeners.get(pattern)?.(text),
  );
  return {
    async listen(channel, listener, isPattern) {
      listeners.set(channel, listener);
      await (isPattern ? client.psubscribe(channel) : client.subscribe(channel));
      return () => (isPattern ? client.punsubscribe(channel) : client.unsubscribe(channel));
    },
    close: () => client.disconnect(),
  };
}

export async function openIoredis(url: string, isCluster: boolean): Promise<Redis> {
  const connect = async (): Promise<IoRedis | Cluster> => {
    const options = { enableAutoPipelining: true, lazyConnect: true };
    const client = isCluster ? new Cluster([url], options) : new IoRedis(url, options);
    await client.connect();
    return client;
  };
  const client = await connect();
  return {
    library: 'ioredis',
    isCluster,
    url,
    client,
    send: senderOf(client),
    masters: (client instanceof Cluster ? client.nodes('master') : [client]).map(senderOf),
    async multi(...commands) {
      const replies = (await client.multi(commands.map((words) => [...words])).exec()) ?? [];
      return replies.map(([error, reply]) => (error === null ? reply : undefined));
    },
    openSubscriber: async () => ioredisSubscriber(await connect()),
    reopen: () => openIoredis(url, isCluster),
    close: () => client.disconnect(),
  };
}

/** `sendCommand` is a little cheaper than the typed methods of node-redis. */
export async function openNodeRedis(url: string): Promise<Redis> {
  const client = await createClient({ url }).connect();
  const send: Send = (...words) => client.sendCommand(words.map(String));
  return {
    library: 'node-redis',
    isCluster: false,
    url,
    client,
    send,
    masters: [send],
    multi(...commands) {
      const multi = client.multi();
      for (const words of commands) multi.addCommand(words.map(String));
      return multi.exec();
    },
    async openSubscriber() {
      const subscriber = await client.duplicate().connect();
      return {
        async listen(channel, listener, isPattern) {
          await subscriber[isPattern ? 'pSubscribe' : 'subscribe'](channel, listener);
          return () => subscriber[isPattern ? 'pUnsubscribe' : 'unsubscribe'](channel);
        },
        close: () => subscriber.destroy(),
      };
    },
    reopen: () => openNodeRedis(url),
    close: () => client.destroy(),
  };
}

export function getMany(redis: Redis, keys: readonly string[]): Promise<unknown[]> {
  if (redis.isCluster) return Promise.all(keys.map((key) => redis.send('get', key)));
  return redis.send('mget', ...keys) as Promise<unknown[]>;
}

/** Loads a script with one key, and resolves to the function that runs it. */
export async function loadScript(redis: Redis, source: string) {
  const [digest] = await Promise.all(redis.masters.map((send) => send('script', 'LOAD', source)));
  return (key: string, ...args: Argument[]) => redis.send('evalsha', `${digest}`, 1, key, ...args);
}

/** Collects the pages of `SCAN` or one of its relatives, which `send` asks for by cursor. */
export async function scanPages(send: (cursor: string) => Promise<unknown>): Promise<string[]> {
  const all: string[] = [];
  let cursor = '0';
  do {
    const [next, page] = (await send(cursor)) as [string, string[]];
    all.push(...page);
    cursor = next;
  } while (cursor !== '0');
  return all;
}

export async function scanKeys(redis: Redis, pattern = '*'): Promise<string[]> {
  const scans = redis.masters.map((send) =>
    scanPages((cursor) => send('scan', cursor, 'MATCH', pattern, 'COUNT', 1000)),
  );
  return (await Promise.all(scans)).flat();
}

export function flush(redis: Redis): Promise<unknown> {
  return Promise.all(redis.masters.map((send) => send('flushdb')));
}
