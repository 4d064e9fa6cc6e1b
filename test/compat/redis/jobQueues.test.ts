/** Runs the job queues against one node and three, and against Redis, which checks the tests. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { NO_FAULTS } from '../../e2e/support/cluster.js';
import { commandsOf, patternOf } from '../../e2e/support/pageCommands.js';
import { RESP_PORT_FLAGS, respClusterPortOf, respPortOf } from '../../e2e/support/respPorts.js';
import { startServer, type TestServer } from '../../e2e/support/server.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { type RedisServer, startRedis } from '../../support/redisServer.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { runBullMq } from './bullmq.js';
import { ioredis, portAt, urlOf } from './deployment.js';
import { openBull, runBull, runCelery, runRq, runSidekiq, type Urls } from './queues.js';

const QUEUES = 2;
const SHARDED = 3;
const JOBS = 10_000;
const LONG = { timeout: 600_000 };

const GUIDE = readFileSync(packageFile('docs', 'guides', 'databases.md'), 'utf8');
const [SERVE, ...EXAMPLES] = commandsOf(GUIDE.slice(GUIDE.indexOf('\n## Job queues\n')));

const folder = tempDir();
let redis: RedisServer;
let server: TestServer;
const cluster = TestCluster.shared((name, n) => [
  ...NO_FAULTS,
  ...[...RESP_PORT_FLAGS, '--memory', '16mb', '--data-dir', join(folder, name)],
  ...['--unsharded-databases', `${QUEUES}`, ...(n > 0 ? ['--threads', '0'] : [])],
  ...['--quota', `${QUEUES}=8mb:noeviction,${SHARDED}=1mb:noeviction`],
  // Sidekiq's transactions span slots in the sharded database. The other has only one slot.
  ...['--resp-cross-slot', 'split'],
]);

beforeAll(async () => {
  const flags = SERVE?.script.match(/^orlop serve (.*)/)?.[1]?.split(' ') ?? [];
  const own = ['--resp-port', '0', '--data-dir', join(folder, 'single')];
  [redis, server] = await Promise.all([startRedis(), startServer({ flags: [...flags, ...own] })]);
  await cluster.waitUntilRecovered();
});

afterAll(() => Promise.all([redis?.stop(), server?.stop('SIGKILL')]));

const clusterPorts = (): number[] => cluster.servers.map(respPortOf);

/** In a cluster, the producer and the worker use different nodes. */
function urlsOf(ports: readonly number[], first: number, database = QUEUES): Urls {
  const urlAt = (n: number): string => `${urlOf(portAt({ ports }, n))}/${database}`;
  return [urlAt(first), urlAt(first + 1)];
}

// The libraries mostly wait for their timers, so they run together. Starting all their programs for
// all servers at once could starve the cluster until its requests time out.
describe.each(
  nightlyAfterFirst([
    ['three nodes', clusterPorts],
    ['one node', () => [respPortOf(server)]],
    ['Redis 8.8', () => [redis.port]],
  ]),
)('%s', (_, ports) => {
  it.concurrent('BullMQ delays, orders, retries, limits and schedules jobs and flows', (test) =>
    runBullMq(test, urlsOf(ports(), 1)));
  it.concurrent('RQ runs, retries and fails jobs, and keeps their results @nightly', (test) =>
    runRq(test, urlsOf(ports(), 2)));
  it.concurrent('Sidekiq runs, schedules, retries and buries jobs', (test) =>
    runSidekiq(test, urlsOf(ports(), 0)));
  it.concurrent('Celery runs, delays, retries, fails and returns tasks', (test) =>
    runCelery(test, urlsOf(ports(), 1)));
  it.concurrent('Bull runs, delays, retries, fails and orders jobs @nightly', (test) =>
    runBull(test, urlsOf(ports(), 2)));
});

it.concurrent('Sidekiq waits for queues of several slots, in a sharded database @nightly', (test) =>
  runSidekiq(test, urlsOf(clusterPorts(), 0, SHARDED)));

it.concurrent('the examples of the guide print what it shows', async ({ expect }) => {
  expect(EXAMPLES).not.toEqual([]);
  const cwd = packageFile('test', 'compat', 'redis');
  for (const { script, output = '' } of EXAMPLES) {
    const command = script.replaceAll(':6379', `:${respPortOf(server)}`);
    const { stdout } = await promisify(execFile)('bash', ['-c', command], { cwd });
    expect(stdout).toMatch(patternOf(output));
  }
});

/** The index of the node that runs the commands of the unsharded database. */
async function masterOfQueues(): Promise<number> {
  const client = ioredis(respClusterPortOf(cluster.at(0)));
  await client.select(QUEUES);
  const slot = Number(await client.cluster('KEYSLOT', 'any'));
  const ranges = await client.cluster('SLOTS');
  const port = ranges.find(([first, last]) => first <= slot && slot <= last)?.[2]?.[1];
  client.disconnect();
  return cluster.servers.findIndex((node) => respClusterPortOf(node) === port);
}

/** Writes to database 0 until every node has evicted more than its memory holds. */
async function floodCache(): Promise<void> {
  const clients = clusterPorts().map((port) => ioredis(port));
  const value = Buffer.alloc(16 * 1024);
  const evicted = async (client: (typeof clients)[number]): Promise<number> =>
    Number(/evicted_keys:(\d+)/.exec(await client.info('stats'))?.[1]);
  for (let n = 0; Math.min(...(await Promise.all(clients.map(evicted)))) < 1024; ) {
    const sets = Array.from({ length: 100 }, () => clients[0]?.set(`page:${n++}`, value));
    // On a busy machine, some may be refused with TRYAGAIN.
    await Promise.allSettled(sets);
  }
  for (const client of clients) client.disconnect();
}

it(
  'Bull does 10,000 jobs once each, through a flood, a join and restarts @nightly',
  LONG,
  async (test) => {
    // The clients stay on one node, and the master is among the others.
    const home = ((await masterOfQueues()) + 1) % 3;
    const [url] = urlsOf(clusterPorts(), home);
    const problems: unknown[] = [];
    const open = () => openBull(test, 'many', url, problems);
    const [producer, workers] = [open(), [open(), open()]];
    let added = 0;
    const add = (count: number) =>
      producer.addBulk(Array.from({ length: count }, () => ({ data: { n: added++ } })));

    // Without a quota, jobs that no worker has read would be evicted first.
    while (added < JOBS / 5) await add(100);
    await floodCache();
    const runs = new Array<number>(JOBS).fill(0);
    for (const worker of workers) {
      void worker.process(4, async ({ data: { n } }) => {
        runs[n] = (runs[n] ?? 0) + 1;
      });
    }

    /** Adds a fifth of the jobs, at a falling rate, so that they last for as long as the event. */
    const addDuring = async (event: () => Promise<void>): Promise<void> => {
      const end = added + JOBS / 5;
      let hasEnded = false;
      const produce = async (): Promise<void> => {
        while (added < end) {
          await add(Math.min(end - added, hasEnded ? 100 : Math.ceil((end - added) / 200)));
          if (!hasEnded) await wait(20);
        }
      };
      await Promise.all([produce(), event().finally(() => (hasEnded = true))]);
    };
    await addDuring(() => cluster.addNode());
    for (const n of [0, 1, 2, 3].filter((n) => n !== home)) {
      await addDuring(async () => {
        expect(await cluster.at(n).stop()).toMatchObject({ code: 0 });
        await cluster.launch(n);
        await cluster.waitUntilReady();
        await cluster.waitUntilRecovered();
      });
    }

    const counts = { waiting: 0, active: 0, delayed: 0, paused: 0, failed: 0, completed: JOBS };
    await expect
      .poll(async () => ({ problems, counts: await producer.getJobCounts() }), { timeout: 120_000 })
      .toEqual({ problems: [], counts });
    expect([...runs.entries()].filter(([, count]) => count !== 1)).toEqual([]);
  },
);
