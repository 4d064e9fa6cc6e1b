/**
 * Workers on the other two nodes, while the master of their database fails. Celery 5.2 to 5.6 and
 * RQ 1.13 outlive a closed connection while they wait for a job, but an error reply ends them.
 */
import { join } from 'node:path';
import { createNodeRedisClient, Queue, Worker } from 'bullmq';
import { createClient } from 'redis';
import { expect, it, type TestContext } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { respPortOf } from '../../e2e/support/respPorts.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { tempDir } from '../../support/tempDir.js';
import { keep } from './bullmq.js';
import { ioredis, masterPortAt, urlOf } from './deployment.js';
import { CELERY_WORKER, launch, SIDEKIQ_WORKER, type Urls } from './queues.js';

const QUEUES = 2;
/** Celery, RQ, Sidekiq and two of BullMQ. */
const WORKERS = 5;
const ERROR_REPLY = /CLUSTERDOWN|TRYAGAIN|may or may not persist/;

/** BullMQ 6.9 repeats a command after a closed connection on ioredis, but not on node-redis. */
function startBullMq(test: TestContext, [first, second]: Urls) {
  const errors: unknown[] = [];
  const results: string[] = [];
  const nodeRedis = createClient({ url: second }).on('error', ignore);
  test.onTestFinished(() => void (nodeRedis.isOpen && nodeRedis.destroy()));
  const connections = { ioredis: { url: first }, 'node-redis': createNodeRedisClient(nodeRedis) };
  const queues = Object.entries(connections).map(([name, connection]) => {
    const run = async ({ data }: { data: number }) => results.push(`${name}: ${2 * data}`);
    keep(test, errors, new Worker(name, run, { connection }));
    return keep(test, errors, new Queue(name, { connection: { url: second } }));
  });
  return { queues, errors, results };
}

function startPrograms(test: TestContext, [first, second]: Urls) {
  const python = (url: string, args: readonly string[]) =>
    launch(test, { REDIS_URL: url }, '/usr/bin/python3', args);
  return {
    celery: python(first, CELERY_WORKER),
    rq: python(second, ['/usr/bin/rq', 'worker', '--url', second, 'rq']),
    sidekiq: launch(test, { REDIS_URL: first }, '/usr/bin/ruby', [...SIDEKIQ_WORKER, '-c', '1']),
    producer: python(second, ['next_job.py']),
  };
}

it('Celery, RQ, Sidekiq and BullMQ run the next job after a freeze and a kill', async (test) => {
  const folder = tempDir();
  const cluster = await TestCluster.start((name) => [
    ...['--resp-port', '0', '--memory', '64mb', '--data-dir', join(folder, name)],
    ...['--unsharded-databases', `${QUEUES}`, '--quota', `${QUEUES}=16mb:noeviction`],
  ]);
  await cluster.waitUntilReady();
  const ports = cluster.servers.map(respPortOf);
  const masterPort = await masterPortAt(ioredis(ports[0] as number).on('error', ignore));
  const master = cluster.at(ports.indexOf(masterPort));
  const [first = 0, second = 0] = ports.filter((port) => port !== masterPort);
  const urls = [`${urlOf(first)}/${QUEUES}`, `${urlOf(second)}/${QUEUES}`] as const;
  const clients = [ioredis(first), ioredis(second)] as const;
  await clients[0].on('error', ignore).select(QUEUES);
  const bullMq = startBullMq(test, urls);
  const programs = startPrograms(test, urls);
  const exits = Object.entries(programs).map(async ([name, { exited }]) => {
    await exited;
    return `${name} has ended`;
  });

  const runJobs = async (n: number): Promise<void> => {
    programs.producer.child.stdin.write(`${n}\n`);
    await Promise.all([
      clients[0].lpush('queue:default', JSON.stringify({ class: 'Double', args: [n] })),
      ...bullMq.queues.map((queue) => queue.add('double', n)),
    ]);
    await expect.poll(programs.producer.output).toContain(`Celery: ${2 * n}\n`);
    await expect.poll(programs.producer.output).toContain(`RQ: ${2 * n}\n`);
    await expect.poll(() => clients[0].lrange('doubled', 0, -1)).toContain(`${2 * n}`);
    for (const name of ['ioredis', 'node-redis'])
      await expect.poll(() => bullMq.results).toContain(`${name}: ${2 * n}`);
  };
  const countBlocked = async (): Promise<number> => {
    const infos = await Promise.all(clients.map((client) => client.info('clients')));
    return infos.reduce((sum, info) => sum + Number(/blocked_clients:(\d+)/.exec(info)?.[1]), 0);
  };
  const runThroughFaults = async (): Promise<void> => {
    await runJobs(1);
    await expect.poll(countBlocked).toBe(WORKERS);
    await master.freeze();
    await runJobs(2);
    master.process.kill('SIGCONT');
    await expect
      .poll(() => Promise.all(clients.map(masterPortAt)))
      .toEqual([masterPort, masterPort]);
    await cluster.waitUntilRecovered();
    await runJobs(3);
    await expect.poll(countBlocked).toBe(WORKERS);
    await master.stop('SIGKILL');
    await runJobs(4);
  };
  expect(await Promise.race([runThroughFaults(), ...exits])).toBeUndefined();
  for (const { output } of Object.values(programs)) expect(output()).not.toMatch(ERROR_REPLY);
  expect(bullMq.errors.join()).not.toMatch(ERROR_REPLY);
});
