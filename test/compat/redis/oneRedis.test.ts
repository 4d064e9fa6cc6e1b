/** Three new nodes that have only `--resp-port` behave like one Redis, until they are sharded. */
import KeyvRedis from '@keyv/redis5';
import Keyv from 'keyv5';
import { expect, it, onTestFinished } from 'vitest';
import { orlop } from '../../e2e/support/cli.js';
import { NO_FAULTS } from '../../e2e/support/cluster.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { ioredis, keysNamed, urlOf } from './deployment.js';
import { runProgram, urlsOf } from './frameworks.js';

const cluster = TestCluster.shared([...NO_FAULTS, '--resp-port', '0']);
const through = (n: number) => ioredis(cluster.at(n).respPort);

async function expectKeyvToFindItsKeys(): Promise<void> {
  const keyv = new Keyv(new KeyvRedis(urlOf(cluster.at(1).respPort)));
  onTestFinished(() => keyv.disconnect());
  const keys = keysNamed('user');
  await keyv.setMany(keys.map((key) => ({ key, value: key, ttl: 600_000 })));
  expect(await keyv.hasMany([...keys, 'absent'])).toEqual([...keys.map(() => true), false]);
  expect(await keyv.getMany(keys)).toEqual(keys);
  expect(await keyv.deleteMany(keys)).toBe(true);
}

it("runs redis-py's default pipeline", async () => {
  const ports = cluster.servers.map(({ respPort }) => respPort);
  await runProgram('redis_py_pipeline.py', ...urlsOf({ ports }));
});

it('runs the batches of Keyv 5', expectKeyvToFindItsKeys);

it('renames a session as Spring Session does at a login', async () => {
  const [before, after] = ['spring:session:sessions:4f1c', 'spring:session:sessions:a9e0'];
  await through(0).multi().hset(before, 'sessionAttr:cart', 1).expire(before, 1800).exec();
  expect(await through(1).rename(before, after)).toBe('OK');
  expect(await through(2).hgetall(after)).toEqual({ 'sessionAttr:cart': '1' });
});

it('never shows half of a transaction', async () => {
  const [writer, reader] = [through(0), through(1)];
  for (let n = 0; n < 100; n++) {
    const written = writer.multi().set('x', n).set('y', n).set('z', n).exec();
    const [values] = await Promise.all([reader.mget('x', 'y', 'z'), written]);
    expect(new Set(values).size).toBe(1);
  }
});

it('keeps its keys when "orlop cluster shard" spreads them', async () => {
  await cluster.waitUntilRecovered();
  const [client, keys] = [through(2), keysNamed('counter')];
  await client.mset(keys.flatMap((key) => [key, 1]));
  const args = ['cluster', 'shard', '0', '--url', cluster.at(0).url, '--timeout', '60s'];
  expect(await orlop(args)).toMatchObject({ code: 0 });
  expect(await Promise.all(keys.map((key) => client.incr(key)))).toEqual(keys.map(() => 2));
  await expect(client.rename('x', 'y')).rejects.toThrow(/^CROSSSLOT/);
  await expectKeyvToFindItsKeys();
});
