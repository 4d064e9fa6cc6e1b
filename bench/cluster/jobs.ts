/**
 * The CPU time of all servers for a job of BullMQ or Bull: three Orlop nodes with data directories
 * and a durable database, against a Redis primary with two replicas. Both sync their logs once a
 * second. BullMQ also runs on one server of each, without a log.
 */
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageFile } from '../../src/base/packageRoot.js';
import { closedLoop, type Load } from '../commands/load.js';
import { deploy, SETUPS } from '../commands/setups.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { CpuComparison, type Side } from '../lib/cpuComparison.js';
import { NODE_MEMORY_MB } from '../lib/deployment/deployment.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { RedisReplicas } from '../lib/deployment/redis.js';
import type { Row } from '../lib/report.js';
import { getJson } from '../lib/servers.js';
import { isSelected, type Settings } from '../lib/settings.js';

export const DATABASE = 2;
const IN_FLIGHT = 50;
const JOB_OPTIONS = { removeOnComplete: true };
const PAYLOAD = 'x'.repeat(100);
/** At a few thousand jobs a second, V8 needs this long to optimize. */
const WARM_UP_MS = 10_000;
/** Replication that continues after the last reply is part of the cost. */
const DRAIN_MS = 50;

interface JobData {
  readonly caller: number;
  readonly payload: string;
}

interface Closable {
  close(doNotWait: boolean): Promise<void>;
}

interface JobWorker extends Closable {
  on(event: 'completed', listener: (job: { data: JobData }) => void): void;
}

/** The parts of the two libraries that are used here. */
type Bull = new (
  name: string,
  url: string,
) => JobWorker & {
  add(data: JobData, options: typeof JOB_OPTIONS): Promise<unknown>;
  process(concurrency: number, work: () => Promise<void>): Promise<void>;
};

interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => Closable & { add(name: string, data: JobData, options: object): Promise<unknown> };
  readonly Worker: new (name: string, work: () => Promise<void>, options: object) => JobWorker;
}

/** A producer, and a worker that does nothing for each job. */
type OpenQueue = (
  name: string,
  url: string,
) => { producer: Closable; worker: JobWorker; add(data: JobData): Promise<unknown> };

interface QueueServers extends Omit<Side, 'run'> {
  /** By where the clients connect. Those of Redis always use the primary. */
  readonly ports: { readonly master: number; readonly replica: number };
}

export function loadLibrary<T>(name: string): T {
  try {
    return createRequire(packageFile('test', 'compat', 'redis', 'package.json'))(name);
  } catch (cause) {
    throw new Error(`${name} is missing: run \`npm ci --prefix test/compat/redis\``, { cause });
  }
}

const LIBRARIES = {
  BullMQ: (name, url) => {
    const { Queue, Worker } = loadLibrary<BullMq>('bullmq');
    const options = { connection: { url }, concurrency: IN_FLIGHT };
    const producer = new Queue(name, options);
    const worker = new Worker(name, () => Promise.resolve(), options);
    return { producer, worker, add: (data) => producer.add('job', data, JOB_OPTIONS) };
  },
  Bull: (name, url) => {
    const Queue = loadLibrary<Bull>('bull');
    const [producer, worker] = [new Queue(name, url), new Queue(name, url)];
    void worker.process(IN_FLIGHT, () => Promise.resolve());
    return { producer, worker, add: (data) => producer.add(data, JOB_OPTIONS) };
  },
} satisfies Record<string, OpenQueue>;

/** The flags of docs/guides/databases.md. */
export function queueFlags(quotaMb: number): string[] {
  return ['--unsharded-databases', `${DATABASE}`, '--quota', `${DATABASE}=${quotaMb}mb:noeviction`];
}

/** Three nodes with logs. A quarter of the memory of each Orlop node is for the queues. */
export async function startQueueServers(
  binary: Binary,
  defer: Defer,
  memoryMb = NODE_MEMORY_MB,
): Promise<QueueServers> {
  if (binary.system === 'redis') {
    const redis = await new RedisReplicas(binary, { hasLog: true }, defer).start();
    return {
      ...binary,
      ports: { master: redis.respPort(0), replica: redis.respPort(0) },
      pids: redis.pids,
    };
  }
  const options = { hasLog: true, memoryMb, resp: 'all', flags: queueFlags(memoryMb / 4) } as const;
  const cluster = await new OrlopCluster(binary, options, defer).start();
  const probe = `probe?database=${DATABASE}`;
  const url = `http://127.0.0.1:${cluster.at(0).port}/v1/keys/${probe}`;
  await fetch(url, { method: 'PUT', body: '1', headers: { 'orlop-level': 'all' } });
  const { owners } = await getJson<{ owners: string[] }>(cluster.at(0), `/v1/meta/${probe}`);
  const [master = 0, replica = 0] = owners.map((node) =>
    cluster.respPort(Number(node.replace('node-', ''))),
  );
  return { ...binary, ports: { master, replica }, pids: cluster.pids };
}

/** Each caller adds its next job when the worker has completed its last. */
function openJobs(open: OpenQueue, name: string, port: number, defer: Defer): Load {
  const url = `redis://127.0.0.1:${port}/${DATABASE}`;
  const { producer, worker, add } = open(name, url);
  defer(() => Promise.all([producer.close(true), worker.close(true)]));
  const onCompleted: (() => void)[] = [];
  worker.on('completed', ({ data }) => onCompleted[data.caller]?.());
  const runJob = (caller: number): Promise<void> =>
    new Promise((resolve, reject) => {
      onCompleted[caller] = resolve;
      add({ caller, payload: PAYLOAD }).catch(reject);
    });
  const load = closedLoop(Array.from({ length: IN_FLIGHT }, (_, n) => () => runJob(n)));
  return async (ms) => sleep(DRAIN_MS, await load(ms));
}

export async function benchJobs(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const comparison = new CpuComparison('jobs', settings);
  const binaries = [ORLOP, ...settings.baseline.map(baselineAt), redis];
  await withCleanup(async (defer) => {
    const workload = 'BullMQ, one node';
    if (!isSelected(settings, workload)) return;
    const sides: Side[] = [];
    for (const binary of binaries) {
      const { port, pids } = await deploy(binary, SETUPS.node, defer);
      sides.push({ ...binary, pids, run: openJobs(LIBRARIES.BullMQ, 'single', port, defer) });
    }
    await comparison.add(workload, sides, WARM_UP_MS);
  });
  await withCleanup(async (defer) => {
    const deployments: QueueServers[] = [];
    for (const binary of binaries) deployments.push(await startQueueServers(binary, defer));
    for (const [library, open] of Object.entries(LIBRARIES)) {
      for (const node of ['master', 'replica'] as const) {
        const workload = `${library}, through the ${node}`;
        if (!isSelected(settings, workload)) continue;
        const sides = deployments.map((it) => ({
          ...it,
          run: openJobs(open, `${library}-${node}`, it.ports[node], defer),
        }));
        await comparison.add(workload, sides, WARM_UP_MS);
      }
    }
  });
  settings.print(comparison.toString());
  return comparison.rows;
}
