/** ioredis and node-redis, with their default options. */
import { Redis as Redis5 } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  type Deployment,
  HOST,
  ioredis,
  ioredisCluster,
  keysNamed,
  nodeRedis,
  nodeRedisCluster,
  portAt,
} from './deployment.js';

export function describeIoredis(deployment: Deployment): void {
  describe.each([2, 3] as const)('ioredis 6 over RESP%i', (protocol) => {
    it('uses every type', async () => {
      const redis = ioredis(portAt(deployment), protocol);
      const value = Buffer.from([0, 13, 10, 255]);
      await redis.set('string', value, 'EX', 100);
      expect(await redis.getBuffer('string')).toEqual(value);
      expect(await redis.ttl('string')).toBeGreaterThan(0);
      await redis.hset('hash', { a: 1, b: 2 });
      expect(await redis.hgetall('hash')).toEqual({ a: '1', b: '2' });
      await redis.rpush('list', 'a', 'b');
      expect(await redis.lrange('list', 0, -1)).toEqual(['a', 'b']);
      await redis.sadd('set', 'a');
      expect(await redis.smembers('set')).toEqual(['a']);
      await redis.zadd('zset', 1.5, 'a');
      expect(await redis.zscore('zset', 'a')).toBe('1.5');
      await expect(redis.incr('hash')).rejects.toThrow(/^WRONGTYPE/);
    });

    it('pipelines, runs a transaction and a script, and scans', async () => {
      const redis = ioredis(portAt(deployment), protocol);
      const keys = keysNamed('counter');
      const pipeline = redis.pipeline(
        keys.flatMap((key) => [
          ['incr', key],
          ['get', key],
        ]),
      );
      expect(await pipeline.exec()).toEqual(
        keys.flatMap(() => [
          [null, 1],
          [null, '1'],
        ]),
      );
      const replies = await redis.multi().set('{t}a', 1).incr('{t}b').exec();
      expect(replies).toEqual([
        [null, 'OK'],
        [null, 1],
      ]);
      expect(await redis.eval('return redis.call("incr", KEYS[1])', 1, '{t}b')).toBe(2);
      const pages = await redis.scanStream({ match: 'counter:*' }).toArray();
      expect(pages.flat().sort()).toEqual(keys);
    });
  });

  it('accepts the longest back-off of @fastify/rate-limit', async () => {
    const redis = ioredis(portAt(deployment));
    const script = 'redis.call("INCR", KEYS[1]) return redis.call("PEXPIRE", KEYS[1], 2^53 - 1)';
    expect(await redis.eval(script, 1, 'limit')).toBe(1);
    expect(await redis.ttl('limit')).toBeGreaterThan(10 ** 9);
  });

  it('ioredis 5 connects, writes and reads', async () => {
    const redis = new Redis5({ host: HOST, port: portAt(deployment) });
    onTestFinished(() => redis.disconnect());
    await redis.set('key', 'value');
    expect(await redis.mget('key', 'missing')).toEqual(['value', null]);
  });
}

export function describeNodeRedis(deployment: Deployment): void {
  describe('node-redis', () => {
    it('gets the types of RESP3', async () => {
      const redis = await nodeRedis(portAt(deployment));
      await redis.hSet('hash', { a: 1 });
      expect(await redis.hGetAll('hash')).toEqual({ a: '1' });
      await redis.zAdd('zset', { value: 'a', score: 1.5 });
      expect(await redis.zScore('zset', 'a')).toBe(1.5);
      expect(await redis.zRangeWithScores('zset', 0, -1)).toEqual([{ value: 'a', score: 1.5 }]);
      expect(await redis.configGet('appendonly')).toEqual({ appendonly: 'no' });
      expect(await redis.info('replication')).toContain('role:master\r\n');
    });

    it('aborts a transaction whose watched key another client has written', async () => {
      const redis = await nodeRedis(portAt(deployment));
      const other = await nodeRedis(portAt(deployment, 1));
      await redis.watch('balance');
      await other.set('balance', 1);
      await expect(redis.multi().set('balance', 2).exec()).rejects.toThrow(/watched/i);
      expect(await redis.get('balance')).toBe('1');
    });

    it('receives what another client publishes', async () => {
      const subscriber = await nodeRedis(portAt(deployment));
      const publisher = await nodeRedis(portAt(deployment, 1));
      const messages: string[] = [];
      await subscriber.subscribe('news', (message) => messages.push(message));
      await publisher.publish('news', 'hello');
      await expect.poll(() => messages).toEqual(['hello']);
    });
  });
}

/** `port` is the one that cluster clients are given. */
export function describeClusterClients(port: () => number, masters: number): void {
  it('ioredis Cluster routes keys, and finds each on one master', async () => {
    const cluster = ioredisCluster(port());
    const keys = keysNamed('routed');
    await Promise.all(keys.map((key) => cluster.set(key, key)));
    expect(await Promise.all(keys.map((key) => cluster.get(key)))).toEqual(keys);
    expect(await cluster.multi().incr('{t}a').incr('{t}b').exec()).toEqual([
      [null, 1],
      [null, 1],
    ]);
    const lists = await Promise.all(cluster.nodes('master').map((node) => node.keys('routed:*')));
    expect(lists).toHaveLength(masters);
    expect(lists.flat().sort()).toEqual(keys);
  });

  it('node-redis createCluster routes keys, and scans, counts and flushes masters', async () => {
    const cluster = await nodeRedisCluster(port());
    const keys = keysNamed('routed');
    await Promise.all(keys.map((key) => cluster.set(key, key)));
    expect(await Promise.all(keys.map((key) => cluster.get(key)))).toEqual(keys);
    expect(cluster.masters).toHaveLength(masters);
    const found: string[] = [];
    for await (const page of cluster.scanIterator()) found.push(...page);
    expect(found.sort()).toEqual(keys);
    expect(await cluster.dbSize()).toBe(keys.length);
    await cluster.flushAll();
    expect(await cluster.dbSize()).toBe(0);
  });
}
