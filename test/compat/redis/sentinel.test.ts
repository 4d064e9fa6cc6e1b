/** Clients that find their node through Sentinel's discovery, with no load balancer. */
import { Redis } from 'ioredis6';
import { createSentinel } from 'redis';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import { respPortOf } from '../../e2e/support/respPorts.js';
import { keyOf, SecretFolder, usersFile } from '../../e2e/support/security.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { HOST } from './deployment.js';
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
  const address = await asAnn(ports[0]).call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'orlop-db2');
  const master = Number((address as string[])[1]);
  const others = ports.filter((port) => port !== master);
  const { ioredis, nodeRedis } = await startClients(test, [master, ...others]);
  const events: string[] = [];
  await asAnn(others[0])
    .on('message', (_, text) => events.push(text))
    .subscribe('+switch-master');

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
  await expect.poll(() => events.join()).toContain(`orlop ${HOST} ${master} ${HOST} `);
});
