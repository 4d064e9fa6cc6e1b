/**
 * Three Orlop nodes with two copies of each key, against a Redis Cluster of three masters and three
 * replicas. `redis-benchmark --cluster` loads both, and the CPU time of all servers is compared.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { type Defer, withCleanup } from '../commands/load.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { CpuComparison, type Side } from '../lib/cpuComparison.js';
import type { Row } from '../lib/report.js';
import { freePort, Server } from '../lib/servers.js';
import { isSelected, type Settings } from '../lib/settings.js';
import { startServers } from './localCluster.js';

const MASTERS = 3;
const LOAD = ['--cluster', '-c', '30', '-d', '100', '-q'];
/** `redis-benchmark` draws a hash tag for each batch, so eight names give 131,072 keys. */
const KEYS = '-r 8';
/**
 * `redis-benchmark` takes a count and not a time, so a round has `perMs` requests for each of its
 * milliseconds. The first warm-up also writes all of Orlop's memory once.
 */
const WORKLOADS = [
  { name: 'SET, depth 16', flags: `-t set -P 16 ${KEYS}`, perMs: 200, warmUpMs: 15_000 },
  { name: 'GET, depth 16', flags: `-t get -P 16 ${KEYS}`, perMs: 300, warmUpMs: 5000 },
  { name: 'SET, depth 1', flags: `-t set ${KEYS}`, perMs: 25, warmUpMs: 5000 },
  { name: 'GET, depth 1', flags: `-t get ${KEYS}`, perMs: 25, warmUpMs: 5000 },
  { name: 'SET of new keys, depth 16', flags: '-t set -P 16 -r 1000000', perMs: 100 },
];
/** Replication that continues after the last reply is part of the cost. */
const DRAIN_MS = 50;
const REST_AFTER_MS = 30_000;
const AT_REST = 'a millisecond at rest';
const SYNC_TIMEOUT_MS = 60_000;

/** Runs one of Redis' tools, and resolves with its output. An error reply fails it. */
async function runTool(redis: Binary, name: 'redis-cli' | 'redis-benchmark', ...args: string[]) {
  return (await promisify(execFile)(join(dirname(redis.path ?? ''), name), args)).stdout;
}

interface Deployment extends Omit<Side, 'run'> {
  readonly port: number;
}

async function startOrlop({ id, name, path }: Binary, defer: Defer): Promise<Deployment> {
  const port = await freePort();
  const servers = await startServers(MASTERS, (n) => ({
    path,
    flags: ['--replicas', '2', '--resp-cluster-port', `${n === 0 ? port : 0}`],
  }));
  defer(() => Promise.all(servers.map((server) => server.stop('SIGKILL'))));
  return { id, name, port, pids: servers.map(({ pid }) => pid) };
}

/** Starts three masters with a replica each. The masters come first. */
export async function startRedisCluster(
  redis: Binary,
  defer: Defer,
  flags: readonly string[] = [],
): Promise<Server[]> {
  const servers: Server[] = [];
  while (servers.length < 2 * MASTERS) {
    const directory = mkdtempSync(join(tmpdir(), 'orlop-bench-'));
    defer(() => rmSync(directory, { recursive: true, force: true }));
    const cluster = ['--cluster-enabled', 'yes', '--cluster-port', `${await freePort()}`];
    const redisFlags = [
      ...cluster,
      '--dir',
      directory,
      '--repl-diskless-sync-delay',
      '0',
      ...flags,
    ];
    const server = await Server.start('redis', { path: redis.path, threads: 1, redisFlags });
    defer(() => server.stop('SIGKILL'));
    servers.push(server);
  }
  const create = ['--cluster', 'create', ...servers.map(({ port }) => `127.0.0.1:${port}`)];
  await runTool(redis, 'redis-cli', ...create, '--cluster-replicas', '1', '--cluster-yes');
  const deadlineMs = performance.now() + SYNC_TIMEOUT_MS;
  for (const { port } of servers) {
    const ask = (...command: string[]) => runTool(redis, 'redis-cli', '-p', `${port}`, ...command);
    const isReady = async (): Promise<boolean> =>
      /state=online|master_link_status:up/.test(await ask('INFO', 'replication')) &&
      (await ask('CLUSTER', 'INFO')).includes('cluster_state:ok');
    for (; !(await isReady()); await sleep(100))
      if (performance.now() > deadlineMs) throw new Error('the Redis Cluster has not formed');
  }
  return servers;
}

async function startRedis(redis: Binary, defer: Defer): Promise<Deployment> {
  const servers = await startRedisCluster(redis, defer);
  return { ...redis, port: (servers[0] as Server).port, pids: servers.map(({ pid }) => pid) };
}

export async function benchRedisCluster(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const comparison = new CpuComparison('redis-cluster', settings);
  await withCleanup(async (defer) => {
    const deployments: Deployment[] = [];
    for (const binary of [ORLOP, ...settings.baseline.map(baselineAt)])
      deployments.push(await startOrlop(binary, defer));
    deployments.push(await startRedis(redis, defer));
    const sidesOf = (load: (port: number, ms: number) => Promise<number>): Side[] =>
      deployments.map((it) => ({ ...it, run: (ms) => load(it.port, ms) }));
    for (const { name, flags, perMs, warmUpMs } of WORKLOADS) {
      const sides = sidesOf(async (port, ms) => {
        const count = Math.ceil(ms * perMs);
        await runTool(
          redis,
          'redis-benchmark',
          ...LOAD,
          ...`${flags} -p ${port} -n ${count}`.split(' '),
        );
        return sleep(DRAIN_MS, count);
      });
      if (isSelected(settings, name)) await comparison.add(name, sides, warmUpMs);
    }
    const resting = sidesOf((_, ms) => sleep(ms, ms));
    // The sides warm up one after the other, which is the wait after the load.
    if (isSelected(settings, AT_REST))
      await comparison.add(AT_REST, resting, REST_AFTER_MS / resting.length);
  });
  settings.print(comparison.toString());
  return comparison.rows;
}
