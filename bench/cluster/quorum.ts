/**
 * The cost of level `quorum`. One cluster of three nodes with replication factor 3 alternately gets
 * the same load at `one` and at `quorum`, and the CPU time of all nodes per operation is compared.
 */
import { LEVEL_ONE, LEVEL_QUORUM } from '../../src/protocol/wire.js';
import { medianRatio, metricCells, type Row, table } from '../lib/report.js';
import { type Benchmark, cpuUsOf, type Flags, rowOf } from './benchmark.js';
import { type ClusterResult, type Load, LocalCluster } from './localCluster.js';

const NODES = 3;
/** 50 connections, with one driver per node. */
const CONNECTIONS = [17, 17, 16];
const DEPTH = 64;
/** One request per frame is the worst case. The client sends all requests of a tick as a frame. */
const FRAME_SIZES = [1, DEPTH];

const SET_SHARES = { GET: 0, SET: 1 } as const;
type CommandName = keyof typeof SET_SHARES;

interface Comparison {
  readonly rows: readonly Row[];
  readonly summary: string;
}

async function measure(cluster: LocalCluster, load: Load): Promise<ClusterResult> {
  const result = await cluster.run(load);
  // Otherwise the next round would pay for the replication that this one left unfinished.
  await cluster.setOnAllReplicas('drained');
  return result;
}

async function compare(
  cluster: LocalCluster,
  command: CommandName,
  perFrame: number,
  { keys, rounds, seconds }: Flags,
): Promise<Comparison> {
  const setShare = SET_SHARES[command];
  const load = { keys, depth: DEPTH, setShare, perFrame, measuredMs: seconds * 1000 };
  const one: ClusterResult[] = [];
  const quorum: ClusterResult[] = [];
  // An extra round of the longer code path keeps JIT compilation out of the measurement.
  await measure(cluster, { ...load, level: LEVEL_QUORUM });
  for (let round = 0; round < rounds; round++) {
    one.push(await measure(cluster, { ...load, level: LEVEL_ONE }));
    quorum.push(await measure(cluster, { ...load, level: LEVEL_QUORUM }));
  }
  const name = `${command}, ${perFrame} per frame`;
  const ratio = medianRatio(quorum.map(cpuUsOf), one.map(cpuUsOf));
  return {
    rows: [rowOf(`${name}, level one`, one), rowOf(`${name}, level quorum`, quorum)],
    summary: `CPU of a ${name}, quorum / one: ${ratio.toFixed(2)}`,
  };
}

/** Returns the benchmark that compares the levels for each of `commands`. */
export function benchQuorum(...commands: readonly CommandName[]): Benchmark {
  return async (flags, print, defer) => {
    const cluster = await LocalCluster.start(NODES, CONNECTIONS.length, CONNECTIONS, defer);
    const comparisons: Comparison[] = [];
    print(`storing ${flags.keys} keys`);
    await cluster.preload(flags.keys);
    for (const command of commands) {
      for (const perFrame of FRAME_SIZES) {
        comparisons.push(await compare(cluster, command, perFrame, flags));
      }
    }
    const rows = comparisons.flatMap((comparison) => comparison.rows);
    const lines = rows.map((row) => [row.scenario, ...metricCells(row)]);
    print(table([`${NODES} replicas`, 'throughput', 'p50', 'p99', 'p99.9', 'server CPU'], lines));
    print('latencies and server CPU per operation in µs');
    for (const { summary } of comparisons) print(summary);
    return rows;
  };
}
