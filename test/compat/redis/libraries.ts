/** Libraries that keep their state in Redis, used as their documentation shows. */
import { createServer } from 'node:http';
import { createKeyv } from '@keyv/redis';
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';
import { createAdapter as createStreamsAdapter } from '@socket.io/redis-streams-adapter';
import { BentoCache, bentostore } from 'bentocache';
import { memoryDriver } from 'bentocache/drivers/memory';
import { redisBusDriver, redisDriver } from 'bentocache/drivers/redis';
import { RedisStore as SessionStore } from 'connect-redis';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Redis as Redis5 } from 'ioredis';
import { RedisStore as RateLimitStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import Redlock from 'redlock';
import { Server, type ServerOptions } from 'socket.io';
import { io } from 'socket.io-client';
import { expect, it, onTestFinished } from 'vitest';
import {
  type Deployment,
  HOST,
  ioredis,
  ioredisCluster,
  keysNamed,
  listen,
  nodeRedis,
  portAt,
  urlOf,
} from './deployment.js';

declare module 'express-session' {
  interface SessionData {
    views: number;
  }
}

function bentoCache(port: number) {
  const connection = { host: HOST, port };
  const store = bentostore()
    .useL1Layer(memoryDriver())
    .useL2Layer(redisDriver({ connection }))
    .useBus(redisBusDriver({ connection }));
  const cache = new BentoCache({ default: 'cache', stores: { cache: store } });
  onTestFinished(() => cache.disconnectAll());
  return cache;
}

export function describeCaches(deployment: Deployment): void {
  it('@keyv/redis stores, expires, iterates and clears a namespace', async () => {
    const keyv = createKeyv(urlOf(portAt(deployment)), { namespace: 'cache' });
    onTestFinished(() => keyv.disconnect());
    const redis = ioredis(portAt(deployment, 1));
    const keys = keysNamed('user');
    await redis.set('other', 1);
    await Promise.all(keys.map((key) => keyv.set(key, { key }, 100_000)));
    expect(await keyv.getMany(keys)).toEqual(keys.map((key) => ({ key })));
    expect(await redis.pttl((await redis.keys('cache*'))[0] as string)).toBeGreaterThan(0);
    const iterated: string[] = [];
    for await (const [key] of keyv.iterator()) iterated.push(key);
    expect(iterated.sort()).toEqual(keys);
    expect(await keyv.delete('user:0')).toBe(true);
    await keyv.clear();
    expect(await redis.keys('*')).toEqual(['other']);
  });

  it('bentocache shares entries, and invalidates the memory of another instance', async () => {
    const [first, second] = [bentoCache(portAt(deployment)), bentoCache(portAt(deployment, 1))];
    expect(await first.getOrSet({ key: 'key', ttl: '1h', factory: () => 1 })).toBe(1);
    expect(await second.getOrSet({ key: 'key', ttl: '1h', factory: () => 2 })).toBe(1);
    // The write is repeated, because the library does not say when it has subscribed.
    const writeAndRead = async (): Promise<unknown> => {
      await first.set({ key: 'key', value: 3 });
      return second.get({ key: 'key' });
    };
    await expect.poll(writeAndRead).toBe(3);
    await first.clear();
    await expect.poll(() => second.get({ key: 'key' })).toBeUndefined();
  });

  it('connect-redis keeps a session across two servers', async () => {
    const serve = async (n: number) => {
      const store = new SessionStore({ client: await nodeRedis(portAt(deployment, n)) });
      const app = express()
        .use(session({ store, secret: 'secret', resave: false, saveUninitialized: false }))
        .get('/', (request, response) => {
          request.session.views = (request.session.views ?? 0) + 1;
          response.json(request.session.views);
        });
      return { store, url: await listen(createServer(app)) };
    };
    const [first, second] = [await serve(0), await serve(1)];
    const response = await fetch(first.url);
    expect(await response.json()).toBe(1);
    const headers = { cookie: response.headers.get('set-cookie')?.split(';')[0] ?? '' };
    expect(await (await fetch(second.url, { headers })).json()).toBe(2);
    expect(await first.store.length()).toBe(1);
    await second.store.clear();
    expect(await (await fetch(first.url, { headers })).json()).toBe(1);
  });
}

export function describeLimitersAndLocks(deployment: Deployment): void {
  it('rate-limiter-flexible admits exactly its points to concurrent clients', async () => {
    const limiters = [0, 1, 2].map((n) => {
      const storeClient = ioredis(portAt(deployment, n));
      return new RateLimiterRedis({ storeClient, points: 25, duration: 600 });
    });
    const attempts = limiters.flatMap((limiter) =>
      keysNamed('', 20).map(() => limiter.consume('u')),
    );
    const results = await Promise.allSettled(attempts);
    expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(25);
    expect((await limiters[0]?.get('u'))?.consumedPoints).toBe(60);
    expect(await limiters[1]?.delete('u')).toBe(true);
  });

  it('rate-limit-redis counts the requests of two servers together', async () => {
    const serve = async (n: number): Promise<string> => {
      const client = await nodeRedis(portAt(deployment, n));
      const store = new RateLimitStore({ sendCommand: (...args) => client.sendCommand(args) });
      const app = express()
        .use(rateLimit({ store, limit: 3, windowMs: 600_000 }))
        .get('/', (_, response) => void response.end());
      return listen(createServer(app));
    };
    const urls = [await serve(0), await serve(1)];
    const statuses: number[] = [];
    for (const url of [...urls, ...urls]) statuses.push((await fetch(url)).status);
    expect(statuses).toEqual([200, 200, 200, 429]);
  });

  it('redlock excludes a second holder until the lock is released', async () => {
    const connect = (n: number): Redlock => {
      const client = new Redis5({ host: HOST, port: portAt(deployment, n) });
      onTestFinished(() => client.disconnect());
      return new Redlock([client as unknown as Redlock.CompatibleRedisClient], { retryCount: 0 });
    };
    const [first, second] = [connect(0), connect(1)];
    const lock = await first.lock('resource', 100_000);
    await expect(second.lock('resource', 100_000)).rejects.toThrow(/attempts to lock/);
    await (await lock.extend(100_000)).unlock();
    await (await second.lock('resource', 100_000)).unlock();
  });
}

export function describeSocketIo(deployment: Deployment): void {
  itSharesSockets('@socket.io/redis-adapter', (n) => ioredis(portAt(deployment, n)), createAdapter);
  itSharesSockets(
    'its sharded adapter',
    (n) => nodeRedis(portAt(deployment, n)),
    createShardedAdapter,
  );
  itSharesSockets(
    '@socket.io/redis-streams-adapter',
    (n) => ioredis(portAt(deployment, n)),
    (client: unknown) => createStreamsAdapter(client),
  );
}

export function describeSocketIoOnCluster(deployment: Deployment): void {
  const connect = (n: number) => ioredisCluster(portAt(deployment, n));
  itSharesSockets('@socket.io/redis-adapter on ioredis Cluster', connect, createAdapter);
}

function itSharesSockets(
  name: string,
  connect: (n: number) => unknown,
  adapterOf: (publisher: unknown, subscriber: unknown) => NonNullable<ServerOptions['adapter']>,
): void {
  const serve = async (n: number) => {
    const http = createServer();
    const server = new Server(http, { adapter: adapterOf(await connect(n), await connect(n)) });
    const socket = io(await listen(http), { transports: ['websocket'] });
    onTestFinished(() => void socket.close());
    await new Promise<void>((resolve) => socket.once('connect', resolve));
    return { server, socket };
  };

  it(`${name} broadcasts to, and lists, the sockets of all servers`, async () => {
    const [first, second] = [await serve(0), await serve(1)];
    // The adapter does not say when it has subscribed.
    await expect.poll(() => first.server.of('/').adapter.serverCount()).toBe(2);
    const received = new Promise((resolve) => second.socket.once('news', resolve));
    first.server.emit('news', 'hello');
    expect(await received).toBe('hello');
    const ids = (await first.server.fetchSockets()).map(({ id }) => id);
    expect(ids.sort()).toEqual([first.socket.id, second.socket.id].sort());
  });
}
