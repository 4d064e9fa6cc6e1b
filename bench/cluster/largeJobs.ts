/**
 * The CPU time of all servers for the largest calls of BullMQ, each of which is one script or one
 * transaction. The servers are those of `jobs.ts`, and the single ones have a log too.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { SETUPS, start } from '../commands/setups.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { cpuSecondsOfAll } from '../lib/cpuComparison.js';
import { cpuRow, type Row, table } from '../lib/report.js';
import { isSelected, type Settings } from '../lib/settings.js';
import { DATABASE, loadLibrary, queueFlags, startQueueServers } from './jobs.js';

const OLD_JOBS = 200_000;
const KEPT_JOBS = 1000;
const CHILDREN = 30_000;
const BULK_JOBS = 1000;
const MEMORY_MB = 1024;
const JOB = { name: 'welcome', data: { payload: 'x'.repeat(100) } };
/** Logging and replication that continue after the reply are part of the cost. */
const DRAIN_MS = 1000;

interface Closable {
  close(): Promise<void>;
}

/** The parts of the library that are used here. */
interface Queue extends Closable {
  readonly name: string;
  add(name: string, data: object, options: object): Promise<unknown>;
  drain(): Promise<void>;
  getJobCountByTypes(type: string): Promise<number>;
}

interface BullMq {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly FlowProducer: new (
    options: object,
  ) => Closable & { add(flow: object): Promise<unknown> };
  readonly Worker: new (
    name: string,
    work: () => Promise<void>,
    options: object,
  ) => Closable & { on(event: string, listener: (value: unknown, error?: Error) => void): void };
}

interface Connection {
  eval(script: string, keys: number, ...args: (string | number)[]): Promise<unknown>;
  disconnect(): void;
}

interface Context {
  readonly queue: Queue;
  readonly options: { readonly connection: { readonly url: string } };
  readonly defer: Defer;
}

interface Workload {
  prepare?(context: Context): Promise<void>;
  run(context: Context): Promise<unknown>;
  /** The jobs that the queue has afterwards. */
  readonly leaves: readonly [type: string, count: number];
}

/** Adding and running the old jobs would take minutes, so this stores copies of the first. */
const COPY_JOBS = `local fields = redis.call('HGETALL', KEYS[1] .. '1')
for _ = 1, ARGV[1] do
  local id = redis.call('INCR', KEYS[1] .. 'id')
  redis.call('HSET', KEYS[1] .. id, unpack(fields))
  if ARGV[2] == 'wait' then redis.call('LPUSH', KEYS[1] .. 'wait', id)
  else
    redis.call('HSET', KEYS[1] .. id, 'processedOn', id, 'finishedOn', id, 'returnvalue', 'null')
    redis.call('ZADD', KEYS[1] .. 'completed', id, id)
  end
end`;

const bullMq = (): BullMq => loadLibrary('bullmq');

/** Adds a job that waits and has a retention, and then the old ones. */
async function addJobs({ queue, options, defer }: Context, state: 'wait' | 'completed') {
  await queue.add(JOB.name, JOB.data, { removeOnComplete: KEPT_JOBS });
  const { Redis } = loadLibrary<{ Redis: new (url: string) => Connection }>('ioredis');
  const client = new Redis(options.connection.url);
  defer(() => client.disconnect());
  for (let added = 0; added < OLD_JOBS; added += BULK_JOBS)
    await client.eval(COPY_JOBS, 1, `bull:${queue.name}:`, BULK_JOBS, state);
}

const WORKLOADS: Readonly<Record<string, Workload>> = {
  [`a job removes ${OLD_JOBS} old ones`]: {
    prepare: (context) => addJobs(context, 'completed'),
    async run({ queue, options, defer }) {
      const worker = new (bullMq().Worker)(queue.name, () => Promise.resolve(), options);
      defer(() => worker.close());
      await new Promise((resolve, reject) => {
        worker.on('completed', resolve);
        worker.on('failed', (_, error) => reject(error));
        worker.on('error', reject);
      });
    },
    leaves: ['completed', KEPT_JOBS],
  },
  [`drain ${OLD_JOBS}`]: {
    prepare: (context) => addJobs(context, 'wait'),
    run: ({ queue }) => queue.drain(),
    leaves: ['waiting', 0],
  },
  [`a flow with ${CHILDREN} children`]: {
    run({ queue, options, defer }) {
      const flows = new (bullMq().FlowProducer)(options);
      defer(() => flows.close());
      const children = Array.from({ length: CHILDREN }, () => ({ ...JOB, queueName: queue.name }));
      return flows.add({ ...JOB, queueName: `${queue.name}-parent`, children });
    },
    leaves: ['waiting', CHILDREN],
  },
};

type Start = (binary: Binary, defer: Defer) => Promise<{ port: number; pids: readonly number[] }>;

const throughNode =
  (node: 'master' | 'replica'): Start =>
  async (binary, defer) => {
    const { ports, pids } = await startQueueServers(binary, defer, MEMORY_MB);
    return { port: ports[node], pids };
  };

const DEPLOYMENTS: Readonly<Record<string, Start>> = {
  'one node': (binary, defer) =>
    start(binary, { ...SETUPS.log, memoryMb: MEMORY_MB, flags: queueFlags(MEMORY_MB / 4) }, defer),
  'through the master': throughNode('master'),
  'through the replica': throughNode('replica'),
};

/** Returns the CPU time in milliseconds, on new servers. */
function measure(binary: Binary, startServers: Start, workload: Workload): Promise<number> {
  return withCleanup(async (defer) => {
    const { port, pids } = await startServers(binary, defer);
    const options = { connection: { url: `redis://127.0.0.1:${port}/${DATABASE}` } };
    const queue = new (bullMq().Queue)('mail', options);
    defer(() => queue.close());
    await workload.prepare?.({ queue, options, defer });
    await sleep(DRAIN_MS);
    const before = cpuSecondsOfAll(pids);
    await workload.run({ queue, options, defer });
    await sleep(DRAIN_MS);
    const cpuMs = 1000 * (cpuSecondsOfAll(pids) - before);
    const [type, expected] = workload.leaves;
    const count = await queue.getJobCountByTypes(type);
    if (count !== expected) throw new Error(`${binary.name} has ${count} ${type} jobs`);
    return cpuMs;
  });
}

export async function benchLargeJobs(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const binaries = [ORLOP, ...settings.baseline.map(baselineAt), redis];
  const rows: Row[] = [];
  const lines: string[][] = [];
  for (const [deployment, startServers] of Object.entries(DEPLOYMENTS)) {
    for (const [call, workload] of Object.entries(WORKLOADS)) {
      const name = `${call}, ${deployment}`;
      if (!isSelected(settings, name)) continue;
      const times: number[] = [];
      for (const binary of binaries) {
        const cpuMs = await measure(binary, startServers, workload);
        times.push(cpuMs);
        rows.push({ ...cpuRow(binary.id, `large-jobs ${name}`, cpuMs * 1e6), server: binary.name });
      }
      const ratio = (times[0] as number) / (times.at(-1) as number);
      lines.push([name, ...times.map((ms) => ms.toFixed(0)), ratio.toFixed(2)]);
    }
  }
  settings.print(table(['server CPU ms', ...binaries.map(({ name }) => name), 'ratio'], lines));
  return rows;
}
