/** BullMQ in a durable database beside a flooded cache, while nodes fail and join. */
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { Queue, QueueEvents, Worker } from 'bullmq';
import { expect, it, onTestFinished } from 'vitest';
import { ignore } from '../../../src/base/ignore.js';
import { freePorts } from '../../e2e/support/ports.js';
import { proxyAddress, RecordingProxy } from '../../e2e/support/recordingProxy.js';
import { TestCluster } from '../../e2e/support/testCluster.js';
import { bySet } from '../../support/sets.js';
import { tempDir } from '../../support/tempDir.js';
import { keep } from './bullmq.js';
import { ioredis, masterPortAt, urlOf } from './deployment.js';

const QUEUES = 2;
const JOBS = bySet({ quick: 1000, nightly: 20_000 });
const MEMORY_MB = bySet({ quick: 64, nightly: 256 });
const PHASES = 4;
const NODES = [0, 1, 2];
const SLOW = { timeout: 240_000 };

/** The events keep the results, so their stream outgrows `--max-value`. */
const resultOf = (n: number): string => `${n} `.padEnd(n % 10 === 0 ? 50_000 : n % 2000, 'x');

async function startCluster() {
  const folder = tempDir();
  const proxy = new RecordingProxy({ records: false });
  onTestFinished(() => proxy.close());
  // Clients reconnect to the same port after a restart.
  const respPorts = await freePorts(4);
  const cluster = await TestCluster.prepare((name, n) => [
    ...['--resp-port', `${respPorts[n]}`, '--memory', `${MEMORY_MB}mb`, '--max-value', '1mb'],
    ...['--data-dir', join(folder, name), '--unsharded-databases', `${QUEUES}`],
    ...['--quota', `${QUEUES}=${MEMORY_MB / 2}mb:noeviction`, '--advertise', proxyAddress(n)],
  ]);
  const seeds = cluster.ports.map((port, n) => `${proxyAddress(n)}:${port}`).join();
  const laterPorts = await freePorts(1);
  await proxy.forwardGossip([...cluster.ports, ...laterPorts]);
  const launch = async (n: number): Promise<void> => {
    cluster.ports[n] ??= laterPorts[0] as number;
    await proxy.forwardConnections(n, (await cluster.launch(n, [], ['--join', seeds])).port);
  };
  const settle = async (): Promise<void> => {
    await cluster.waitUntilStable();
    await cluster.waitUntilReady();
    await cluster.waitUntilRecovered();
  };
  await Promise.all(NODES.map(launch));
  await settle();
  return { cluster, proxy, respPorts, launch, settle };
}

/** Writes to database 0 until all nodes have evicted keys, and then slowly until the test ends. */
async function floodCache(ports: readonly number[]): Promise<void> {
  const clients = ports.map((port) => ioredis(port).on('error', ignore));
  const value = Buffer.alloc(64 * 1024);
  let pages = 0;
  const write = () => clients[pages % ports.length]?.set(`page:${pages++}`, value).catch(ignore);
  for (const client of clients) {
    while (/evicted_keys:0\b/.test(await client.info('stats')))
      await Promise.all(Array.from({ length: 20 }, write));
  }
  const timer = setInterval(write, 50);
  onTestFinished(() => clearInterval(timer));
}

/** Its function adds jobs at a falling rate, so that they last for as long as the event. */
function producerOf(queues: readonly Queue[]) {
  let added = 0;
  /** The ids make it harmless to add jobs again, through another node. */
  const add = async (count: number): Promise<void> => {
    const jobs = Array.from({ length: count }, (_, at) => added + at).map((n) => ({
      name: 'job',
      data: n,
      opts: { jobId: `n${n}`, removeOnComplete: 200 },
    }));
    for (let n = added; ; n++) {
      const adding = (queues[n % queues.length] as Queue).addBulk(jobs).then(() => true, ignore);
      if (await Promise.race([adding, wait(1000)])) break;
      await wait(50);
    }
    added += count;
  };
  return async (event: () => Promise<unknown>): Promise<void> => {
    const end = added + JOBS / PHASES;
    let hasEnded = false;
    const produce = async (): Promise<void> => {
      while (added < end) {
        await add(Math.min(end - added, hasEnded ? 100 : Math.ceil((end - added) / 200)));
        if (!hasEnded) await wait(50);
      }
    };
    await Promise.all([produce(), event().finally(() => (hasEnded = true))]);
  };
}

it(`BullMQ completes ${JOBS} jobs through kill -9 of the master, a cut and a join @nightly`, {
  timeout: 3_600_000,
}, async (test) => {
  const { cluster, proxy, respPorts, launch, settle } = await startCluster();
  const findMaster = async (): Promise<number> => {
    const client = ioredis(respPorts[0] as number).on('error', ignore);
    return respPorts.indexOf(await masterPortAt(client));
  };
  await floodCache(respPorts.slice(0, NODES.length));

  // Commands fail during each fault, and a job whose reply was lost stalls.
  const errors: unknown[] = [];
  const through = (n: number) => ({ connection: { url: `${urlOf(respPorts[n] ?? 0)}/${QUEUES}` } });
  const queues = NODES.map((n) => keep(test, errors, new Queue('jobs', through(n))));
  const ran = new Set<number>();
  for (const n of NODES) {
    const recovery = { lockDuration: 5000, stalledInterval: 1000, maxStalledCount: 1000 };
    const options = { ...through(n), ...recovery, concurrency: 8, runRetryDelay: 500 };
    const run = async ({ data }: { data: number }) => ran.add(data) && resultOf(data);
    keep(test, errors, new Worker('jobs', run, options));
  }
  const events = keep(test, errors, new QueueEvents('jobs', { ...through(0), lastEventId: '0' }));
  const eventIds: bigint[] = [];
  const wrongResults: string[] = [];
  events.on('completed', ({ jobId, returnvalue }, id) => {
    eventIds.push(id.split('-').reduce((sum, part) => (sum << 64n) + BigInt(part), 0n));
    if (returnvalue !== resultOf(Number(jobId.slice(1)))) wrongResults.push(jobId);
  });

  const addDuring = producerOf(queues);
  let probes = 0;
  /** Waits until another node than the failed master has taken a job, and a worker has run it. */
  const expectTakeover = async (failed: number): Promise<void> => {
    const probe = -++probes;
    const queue = queues[(failed + 1) % queues.length] as Queue;
    const options = { jobId: `n${probe}`, lifo: true };
    await expect.poll(() => queue.add('probe', probe, options).catch(ignore), SLOW).toBeDefined();
    await expect.poll(() => ran.has(probe), SLOW).toBe(true);
  };

  await addDuring(async () => undefined);
  await addDuring(async () => {
    const master = await findMaster();
    await cluster.at(master).stop('SIGKILL');
    await expectTakeover(master);
    await launch(master);
    await settle();
  });
  await addDuring(async () => {
    const master = await findMaster();
    const heal = proxy.cut(master, cluster.at(master).pid);
    await expectTakeover(master);
    heal();
    await settle();
  });
  await addDuring(() => launch(NODES.length).then(settle));

  const left = { waiting: 0, active: 0, delayed: 0, prioritized: 0 };
  await expect.poll(() => queues[0]?.getJobCounts().catch(String), SLOW).toMatchObject(left);
  expect((await queues[0]?.getFailed())?.map((job) => job.failedReason)).toEqual([]);
  expect(Array.from({ length: JOBS }, (_, n) => n).filter((n) => !ran.has(n))).toEqual([]);
  expect(errors.length).toBeGreaterThan(0);
  const last = await (queues[1] as Queue).add('job', JOBS, { jobId: `n${JOBS}` });
  expect(await last.waitUntilFinished(events)).toBe(resultOf(JOBS));
  expect(eventIds.length).toBeGreaterThan(JOBS / 2);
  expect([eventIds.filter((id, at) => id <= (eventIds[at - 1] ?? 0n)), wrongResults]).toEqual([
    [],
    [],
  ]);
});
