/**
 * The CPU time of all servers for a job of Bull: three Orlop nodes with data directories and a
 * durable database, against a Redis primary with two replicas. Both sync their logs once a second.
 */
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageFile } from '../../src/base/packageRoot.js';
import { closedLoop, type Defer, type Load, withCleanup } from '../commands/load.js';
import { startReplicatedRedis, temporaryLog } from '../commands/setups.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { CpuComparison, type Side } from '../lib/cpuComparison.js';
import type { Row } from '../lib/report.js';
import { freePort } from '../lib/servers.js';
import { isSelected, type Settings } from '../lib/settings.js';
import { startServers } from './localCluster.js';

const NODES = 3;
const DATABASE = 2;
const IN_FLIGHT = 50;
const PAYLOAD = 'x'.repeat(100);
/** At a few thousand jobs a second, V8 needs this long to optimize. */
const WARM_UP_MS = 10_000;
/** Replication that continues after the last reply is part of the cost. */
const DRAIN_MS = 50;

interface JobData {
  readonly caller: number;
  readonly payload: string;
}

/** The part of Bull that is used here. */
type Bull = new (
  name: string,
  url: string,
) => {
  add(data: JobData, options: { removeOnComplete: boolean }): Promise<unknown>;
  process(concurrency: number, work: () => Promise<void>): Promise<void>;
  on(event: 'completed', listener: (job: { data: JobData }) => void): void;
  close(doNotWait: boolean): Promise<void>;
};

interface Deployment extends Omit<Side, 'run'> {
  /** By where the clients connect. Those of Redis always use the primary. */
  readonly ports: { readonly master: number; readonly replica: number };
}

function loadBull(): Bull {
  try {
    return createRequire(packageFile('test', 'compat', 'redis', 'package.json'))('bull');
  } catch (cause) {
    throw new Error('Bull is missing: run `npm ci --prefix test/compat/redis`', { cause });
  }
}

async function startOrlop({ id, name, path }: Binary, defer: Defer): Promise<Deployment> {
  const ports = await Promise.all(Array.from({ length: NODES }, freePort));
  const flags = ['--unsharded-databases', `${DATABASE}`, '--quota', `${DATABASE}=64mb:noeviction`];
  const servers = await startServers(NODES, (n) => ({
    path,
    data: temporaryLog(defer),
    flags: [...flags, '--resp-port', `${ports[n]}`],
  }));
  defer(() => Promise.all(servers.map((server) => server.stop('SIGKILL'))));
  const urlOf = (kind: string): string =>
    `http://127.0.0.1:${servers[0]?.port}/v1/${kind}/probe?database=${DATABASE}`;
  await fetch(urlOf('keys'), { method: 'PUT', body: '1', headers: { 'orlop-level': 'all' } });
  const { owners } = (await (await fetch(urlOf('meta'))).json()) as { owners: string[] };
  const [master = 0, replica = 0] = owners.map((node) => ports[Number(node.replace('node-', ''))]);
  return { id, name, ports: { master, replica }, pids: servers.map(({ pid }) => pid) };
}

async function startRedis(redis: Binary, defer: Defer): Promise<Deployment> {
  const { port, pids } = await startReplicatedRedis(redis, true, defer);
  return { ...redis, ports: { master: port, replica: port }, pids };
}

/** Each caller adds its next job when the worker has completed its last. */
function openJobs(Queue: Bull, name: string, port: number, defer: Defer): Load {
  const url = `redis://127.0.0.1:${port}/${DATABASE}`;
  const [producer, worker] = [new Queue(name, url), new Queue(name, url)];
  defer(() => Promise.all([producer.close(true), worker.close(true)]));
  const onCompleted: (() => void)[] = [];
  worker.on('completed', ({ data }) => onCompleted[data.caller]?.());
  void worker.process(IN_FLIGHT, () => Promise.resolve());
  const runJob = (caller: number): Promise<void> =>
    new Promise((resolve, reject) => {
      onCompleted[caller] = resolve;
      producer.add({ caller, payload: PAYLOAD }, { removeOnComplete: true }).catch(reject);
    });
  const load = closedLoop(Array.from({ length: IN_FLIGHT }, (_, n) => () => runJob(n)));
  return async (ms) => sleep(DRAIN_MS, await load(ms));
}

export async function benchJobs(settings: Settings): Promise<Row[]> {
  const Queue = loadBull();
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const comparison = new CpuComparison('jobs', settings);
  await withCleanup(async (defer) => {
    const deployments: Deployment[] = [];
    for (const binary of [ORLOP, ...settings.baseline.map(baselineAt)])
      deployments.push(await startOrlop(binary, defer));
    deployments.push(await startRedis(redis, defer));
    for (const node of ['master', 'replica'] as const) {
      const workload = `Bull, through the ${node}`;
      if (!isSelected(settings, workload)) continue;
      const sides = deployments.map((it) => ({
        ...it,
        run: openJobs(Queue, node, it.ports[node], defer),
      }));
      await comparison.add(workload, sides, WARM_UP_MS);
    }
  });
  settings.print(comparison.toString());
  return comparison.rows;
}
