/**
 * Three Orlop nodes with two copies of each key, against a Redis Cluster of three masters and three
 * replicas. `redis-benchmark --cluster` loads both, and the CPU time of all servers is compared.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { CpuComparison, type Side } from '../lib/cpuComparison.js';
import type { RespDeployment } from '../lib/deployment/deployment.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { RedisCluster, runTool } from '../lib/deployment/redis.js';
import type { Row } from '../lib/report.js';
import { isSelected, type Settings } from '../lib/settings.js';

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

export async function benchRedisCluster(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const comparison = new CpuComparison('redis-cluster', settings);
  const deployments: RespDeployment[] = [];
  const options = { resp: 'cluster', flags: ['--replicas', '2'] } as const;
  for (const binary of [ORLOP, ...settings.baseline.map(baselineAt)])
    deployments.push(await new OrlopCluster(binary, options, settings.defer).start());
  deployments.push(await new RedisCluster(redis, {}, settings.defer).start());
  const sidesOf = (load: (port: number, ms: number) => Promise<number>): Side[] =>
    deployments.map((it) => ({
      ...it.binary,
      pids: it.pids,
      run: (ms) => load(it.respPort(0), ms),
    }));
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
  settings.print(comparison.toString());
  return comparison.rows;
}
