/** Clients that find their node through Sentinel's discovery, with no load balancer. */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { Redis } from 'ioredis6';
import { createSentinel } from 'redis';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { respPortOf } from '../../e2e/support/respPorts.js';
import { keyOf, SecretFolder, usersFile } from '../../e2e/support/security.js';
import { startTemporaryServer } from '../../e2e/support/temporaryServer.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { HOST, listen, masterPortAt } from './deployment.js';
import { launch } from './queues.js';

const password = keyOf('root');
/** The clients report each attempt to reach a dead node. */
const ignore = (): void => {};

function closedAfterTest(client: Redis): Redis {
  onTestFinished(() => client.disconnect());
  return client.on('error', ignore);
}

async function startCluster(): Promise<TestCluster> {
  const roles = { some: [{ allow: ['read'], prefixes: ['ann:'] }] };
  const users = usersFile({ ann: ['some'], root: ['admin'] }, roles);
  const flags = [
    ...['--resp-port', '0', '--unsharded-databases', '2', '--cluster-key', 'ab'.repeat(32)],
    ...['--users-file', new SecretFolder().write('users.yaml', users)],
  ];
  const cluster = await TestCluster.start(flags, 3, { token: password });
  await cluster.waitUntilReady();
  return cluster;
}

/** ioredis and node-redis get only the first port, and learn the others from it. */
async function startClients(test: TestContext, ports: readonly [number, ...number[]]) {
  const env = { SENTINEL_PORTS: ports.join(), REDIS_PASSWORD: password };
  launch(test, env, '/usr/bin/python3', ['sentinel_worker.py']);
  launch(test, env, '/usr/bin/ruby', '/usr/bin/sidekiq -r ./sentinel_worker.rb -c 1'.split(' '));
  const sentinels = [{ host: HOST, port: ports[0] }];
  const nodeRedis = createSentinel({
    name: 'orlop-db2',
    sentinelRootNodes: sentinels,
    nodeClientOptions: { password, database: 2 },
    sentinelClientOptions: { password },
  });
  onTestFinished(() => nodeRedis.destroy());
  await nodeRedis.on('error', ignore).connect();
  const options = { name: 'orlop', sentinels, db: 2, password, sentinelPassword: password };
  return { nodeRedis, ioredis: closedAfterTest(new Redis(options)) };
}

it('ioredis, node-redis, redis-py and Sidekiq go on after their node is killed', async (test) => {
  const cluster = await startCluster();
  const ports = cluster.servers.map(respPortOf);
  const asAnn = (port = 0) => closedAfterTest(new Redis(port, HOST, { password: keyOf('ann') }));
  const masterAt = (port = 0) => masterPortAt(asAnn(port));
  const master = await masterAt(ports[0]);
  const others = ports.filter((port) => port !== master);
  const { ioredis, nodeRedis } = await startClients(test, [master, ...others]);
  const events: string[][] = others.map(() => []);
  for (const [n, port] of others.entries()) {
    const subscriber = asAnn(port).on('message', (_, text) => events[n]?.push(text));
    await subscriber.subscribe('+switch-master');
  }
  // The standalone client of GLIDE 2.5 refuses addresses of which two say so; see the guide.
  for (const port of ports) {
    const client = closedAfterTest(new Redis(port, HOST, { password }));
    expect(await client.info('replication')).toContain('role:master');
  }

  const expectAllToWrite = async (text: string): Promise<void> => {
    const keys = ['ioredis', 'node-redis', 'redis-py', 'sidekiq'];
    const writeAndRead = async () => {
      await ioredis.set('ioredis', text);
      await nodeRedis.set('node-redis', text);
      await ioredis.lpush('queue:default', JSON.stringify({ class: 'Echo', args: [text] }));
      return ioredis.mget(keys);
    };
    await expect.poll(writeAndRead, { interval: 250 }).toEqual(keys.map(() => text));
  };
  await expectAllToWrite('before');
  await cluster.at(ports.indexOf(master)).stop('SIGKILL');
  await expectAllToWrite('after');
  // go-redis 9.22 repeats the commands in flight at each event.
  const next = await masterAt(others[0]);
  const eventsAt = (port: number) => [
    `orlop ${HOST} ${master} ${HOST} ${port}`,
    `orlop-db2 ${HOST} ${master} ${HOST} ${next}`,
  ];
  // Either name can switch first, since news of a death and the new topology arrive separately.
  await expect.poll(() => events.map((it) => it.toSorted())).toEqual(others.map(eventsAt));
});

// By default, redis-py 7.4 and 8.1 retry a stopped sentinel for seconds before they ask the next.
it('as in the guide, redis-py and Celery try a stopped sentinel once @nightly', async (test) => {
  const bin = await condaTools('celery', ['celery=5.6.3', 'redis-py=7.4.0']);
  const server = await startTemporaryServer({
    flags: ['--resp-port', '0', '--unsharded-databases', '2'],
  });
  const guide = readFileSync(packageFile('docs', 'reference', 'redis.md'), 'utf8');
  const settings = /```python\n(from celery .*?)```/s.exec(guide)?.[1] ?? '';
  let attempts = 0;
  const stopped = createServer().on('connection', (socket) => {
    attempts++;
    socket.destroy();
  });
  const ports = [new URL(await listen(stopped)).port, server.respPort];
  const sentinels = `sentinels = [${ports.map((port) => `("${HOST}", ${port})`)}]`;
  for (const use of [
    'redis.set("a", 1)',
    'app.connection().default_channel',
    'app.backend.set("a", 1)',
  ]) {
    const program = settings.replace(/^sentinels = .*/m, sentinels) + use;
    attempts = 0;
    expect(await launch(test, {}, join(bin, 'python'), ['-c', program]).exited).toBe(0);
    expect(attempts, use).toBe(1);
  }
});
