/**
 * The cost of replication. A single node and a three-node cluster with replication factor 3
 * alternately get the same load: 90 % GET and 10 % SET at level `one`.
 *
 * The cluster then runs at reduced load while SETs at level `all` are timed. Each completes once
 * all three nodes have it, so their latency bounds the replication lag.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { newLatencies, percentilesOf, TICKS_PER_MS } from '../../src/cli/bench/latencies.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { medianRatio, metricCells, type Row, table, usText } from '../lib/report.js';
import { cpuUsOf, type Flags, type Print, rowOf } from './benchmark.js';
import { type ClusterResult, LocalCluster } from './localCluster.js';

const NODES = 3;
const CLUSTER_SCENARIO = `cluster ${NODES} nodes, ${NODES} replicas`;
const DRIVERS = 3;
const CONNECTIONS = 16;
const DEPTH = 64;
const SET_SHARE = 0.1;
/** Depths to try, with one connection per driver, until the load reaches half the maximum. */
const HALF_DEPTHS = [16, 32, 48, 64, 96, 128, 192, 256, 384, 512];
/** Keeps JIT compilation, which three nodes do three times, out of the measurement. */
const WARM_MS = 5000;
const TRIAL_MS = 1000;
const PROBE_MS = 5;

/** `share` is the median ratio of operations per CPU second, three nodes to one. */
interface Throughput {
  readonly rows: readonly Row[];
  readonly share: number;
}

/** Measures one node and three nodes in alternating rounds. */
async function throughput(
  { keys, rounds, seconds }: Flags,
  print: Print,
  defer: Defer,
): Promise<Throughput> {
  const load = { keys, depth: DEPTH, setShare: SET_SHARE, measuredMs: seconds * 1000 };
  const clusters: LocalCluster[] = [];
  for (const nodes of [1, NODES])
    clusters.push(await LocalCluster.start(nodes, DRIVERS, CONNECTIONS, defer));
  print(`storing ${keys} keys`);
  for (const cluster of clusters) await cluster.preload(keys);
  for (const cluster of clusters) await cluster.run({ ...load, measuredMs: WARM_MS });
  const results = clusters.map((): ClusterResult[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [n, cluster] of clusters.entries()) results[n]?.push(await cluster.run(load));
  }
  const [single = [], replicated = []] = results;
  const share = medianRatio(single.map(cpuUsOf), replicated.map(cpuUsOf));
  return { rows: [rowOf('cluster 1 node', single), rowOf(CLUSTER_SCENARIO, replicated)], share };
}

/** Times SETs at level `all` until `load` completes. */
async function probe(cluster: LocalCluster, load: Promise<ClusterResult>): Promise<Row> {
  const latencies = newLatencies();
  const finished = load.then(() => true);
  const startMs = performance.now();
  let sets = 0;
  while (!(await Promise.race([finished, sleep(PROBE_MS, false)]))) {
    const sentMs = performance.now();
    await cluster.setOnAllReplicas(`probe-${sets++}`);
    latencies.recordValue(Math.ceil((performance.now() - sentMs) * TICKS_PER_MS));
  }
  return {
    system: 'orlop',
    scenario: `${CLUSTER_SCENARIO}, SET at level all`,
    opsPerSecond: (sets * 1000) / (performance.now() - startMs),
    ...percentilesOf(latencies),
    cpuUsPerOp: null,
    driverCpu: null,
  };
}

/** Measures replication lag at the lowest depth that reaches half of `full` operations/s. */
async function lag(
  { keys, rounds, seconds }: Flags,
  full: number,
  print: Print,
  defer: Defer,
): Promise<Row[]> {
  const cluster = await LocalCluster.start(NODES, DRIVERS, 1, defer);
  const measure = async (depth: number, measuredMs: number): Promise<Row[]> => {
    const load = cluster.run({ keys, depth, setShare: SET_SHARE, measuredMs });
    const set = await probe(cluster, load);
    return [rowOf(`${CLUSTER_SCENARIO}, reduced load`, [await load]), set];
  };
  const isHalf = ([part]: readonly Row[]): boolean => (part?.opsPerSecond ?? 0) >= full / 2;
  print('measuring SETs at level all under reduced load');
  await cluster.preload(keys);
  let rows: Row[] = [];
  for (const depth of HALF_DEPTHS) {
    rows = await measure(depth, TRIAL_MS);
    if (isHalf(rows)) rows = await measure(depth, rounds * seconds * 1000);
    if (isHalf(rows)) break;
  }
  return rows;
}

function report(rows: readonly Row[], share: number, print: Print): void {
  const lines = rows.map((row) => [row.scenario, ...metricCells(row)]);
  print(table(['90 % GET, 10 % SET', 'throughput', 'p50', 'p99', 'p99.9', 'server CPU'], lines));
  print('latencies and server CPU per operation in µs');
  const [, cluster, part, set] = rows;
  print(`operations per CPU second, 3 replicas / 1: ${share.toFixed(2)}`);
  const load = (part?.opsPerSecond ?? 0) / (cluster?.opsPerSecond ?? 1);
  const p99 = set?.p99Us ?? Number.POSITIVE_INFINITY;
  print(`p99 replication lag at ${(load * 100).toFixed(0)} % load: ${usText(p99)} µs`);
}

/** Measures the cost of replication, and the replication lag. */
export async function benchReplication(flags: Flags, print: Print, defer: Defer): Promise<Row[]> {
  const { rows: full, share } = await withCleanup((deferStop) =>
    throughput(flags, print, deferStop),
  );
  const rows = [...full, ...(await lag(flags, full.at(-1)?.opsPerSecond ?? 0, print, defer))];
  report(rows, share, print);
  return rows;
}
