/** Frameworks that have no adapter, and use their own Redis stores. */
import { redisStorage } from '@better-auth/redis-storage';
import rateLimit from '@fastify/rate-limit';
import { fastify } from 'fastify';
import { Redis } from 'ioredis';
import type { DataSource } from 'typeorm';
import { RedisQueryResultCache } from 'typeorm/cache/RedisQueryResultCache.js';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { respPortOf } from '../../e2e/support/respPorts.js';
import { startServer, type TestServer } from '../../e2e/support/server.js';

export function describeRedisStores(): void {
  let server: TestServer;
  let redis: Redis;
  const address = () => ({ host: '127.0.0.1', port: respPortOf(server) });

  beforeAll(async () => {
    server = await startServer({ flags: ['--resp-port', '0'] });
    redis = new Redis(address());
  });

  afterAll(async () => {
    redis?.disconnect();
    await server?.stop('SIGKILL');
  });

  it('@better-auth/redis-storage 1.7.5 has the atomic calls of SecondaryStorage', async () => {
    const storage = redisStorage({ client: redis, keyPrefix: 'auth:' });
    expect([await storage.increment('n', 3600), await storage.increment('n', 60)]).toEqual([1, 2]);
    expect(await redis.ttl('auth:n')).toBeGreaterThan(60);
    await storage.set('once', 'value', 3600);
    const taken = await Promise.all([storage.getAndDelete('once'), storage.getAndDelete('once')]);
    expect(taken).toEqual(['value', null]);
  });

  it('@fastify/rate-limit 11.3.0 shares a limit through its option redis', async () => {
    const statuses = [];
    for (let n = 0; n < 3; n++) {
      const application = fastify();
      await application.register(rateLimit, { redis, max: 2, timeWindow: 3_600_000 });
      statuses.push((await application.get('/', async () => '').inject('/')).statusCode);
    }
    expect(statuses).toEqual([200, 200, 429]);
  });

  it('typeorm 1.1.4 clears with FLUSHDB (RedisQueryResultCache), native keys too', async () => {
    const options = { cache: { type: 'ioredis', options: address() } };
    const cache = new RedisQueryResultCache({ options } as unknown as DataSource, 'ioredis');
    await cache.connect();
    const client = connect(server.url, { timeoutMs: 30_000 });
    onTestFinished(async () => void (await Promise.all([cache.disconnect(), client.close()])));
    const entry = { identifier: 'query', duration: 3_600_000, result: '[]' };
    await Promise.all([cache.storeInCache(entry, entry), client.set('native', 1)]);
    expect(await cache.getFromCache(entry)).toEqual(entry);
    await cache.clear();
    expect([await cache.getFromCache(entry), await client.get('native')]).toEqual([
      undefined,
      undefined,
    ]);
  });
}
