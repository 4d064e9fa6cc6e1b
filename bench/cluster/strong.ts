/** The strong keyspace beside etcd, and how long its writes stop when a leader is killed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { slotOf } from '../../src/base/slot.js';
import { withCleanup } from '../lib/cleanup.js';
import { median, medianRatio, type Row, UNMEASURED } from '../lib/report.js';
import { type Benchmark, cpuUsOf, type Flags, type Print } from './benchmark.js';
import {
  alternate,
  type Contender,
  medianUsOf,
  NODES,
  preload,
  startDurableCluster,
  strongContender,
  tableOf,
  VALUE,
  WORKLOADS,
} from './callers.js';
import { findEtcd, startEtcd } from './etcd.js';

const COMPARISONS = [
  { title: 'CPU of a write', workload: WORKLOADS.write, metric: cpuUsOf },
  { title: 'CPU of a linearizable read', workload: WORKLOADS.read, metric: cpuUsOf },
  {
    title: 'median latency of a sequential write',
    workload: WORKLOADS.sequentialWrite,
    metric: medianUsOf,
  },
] as const;

/** The default of `--strong-shards`. */
const SHARDS = 8;
const FAILOVER_TIMEOUT_MS = 30_000;
const RETRY_MS = 10;

async function compare(contenders: Contender[], flags: Flags, print: Print): Promise<Row[]> {
  for (const contender of contenders) await preload(contender);
  const rows: Row[] = [];
  const summaries: string[] = [];
  for (const { title, workload, metric } of COMPARISONS) {
    const series = await alternate(contenders, workload, flags);
    rows.push(...series.map(({ row }) => row));
    const [ours, theirs] = series.map(({ rounds }) => rounds.map(metric));
    if (ours === undefined || theirs === undefined) continue;
    const ratio = medianRatio(ours, theirs);
    summaries.push(`${title}, Orlop / ${contenders[1]?.name}: ${ratio.toFixed(3)}`);
  }
  for (const line of [tableOf(rows), ...summaries]) print(line);
  return rows;
}

function oneKeyPerShard(): string[] {
  const keys = new Map<number, string>();
  for (let n = 0; keys.size < SHARDS; n++)
    keys.set(slotOf(Buffer.from(`key:${n}`)) % SHARDS, `key:${n}`);
  return [...keys.values()];
}

/** Kills a node of a new cluster, and returns the milliseconds until every shard has written. */
function measureFailover(victim: number): Promise<number> {
  return withCleanup(async (defer) => {
    const cluster = await startDurableCluster(defer);
    const { strong } = cluster.connect();
    const keys = oneKeyPerShard();
    await Promise.all(keys.map((key) => strong.set(key, VALUE)));
    const killedMs = performance.now();
    await cluster.kill(victim);
    const writeOnce = async (key: string): Promise<void> => {
      while (!(await strong.set(key, VALUE).catch(() => false))) {
        if (performance.now() - killedMs > FAILOVER_TIMEOUT_MS)
          throw new Error(`writes to ${key} did not resume`);
        await sleep(RETRY_MS);
      }
    };
    await Promise.all(keys.map(writeOnce));
    return performance.now() - killedMs;
  });
}

/** Every node is killed at least once. Each leads some of the shards. */
export const benchFailover: Benchmark = async ({ rounds }, print) => {
  const timesMs: number[] = [];
  for (let round = 0; round < Math.max(NODES, rounds); round++)
    timesMs.push(await measureFailover(round % NODES));
  const slowestMs = Math.max(...timesMs);
  const [times, medianMs] = [timesMs.map(Math.round).join(', '), median(timesMs)];
  print(`ms until all shards write after kill -9: ${times}`);
  print(`median ${Math.round(medianMs)}, slowest ${Math.round(slowestMs)}`);
  const micros = { p50Us: medianMs * 1000, p99Us: slowestMs * 1000 };
  return [{ ...UNMEASURED, system: 'orlop', scenario: 'failover of all shards', ...micros }];
};

export const benchBesideEtcd: Benchmark = (flags, print) =>
  withCleanup(async (defer) => {
    const etcd = await findEtcd(print, flags.etcd);
    const contenders = [strongContender(await startDurableCluster(defer), 'Orlop')];
    if (etcd !== undefined) contenders.push(await startEtcd(etcd, defer));
    return compare(contenders, flags, print);
  });

export const benchStrong: Benchmark = async (...args) => [
  ...(await benchBesideEtcd(...args)),
  ...(await benchFailover(...args)),
];
