/** The interface of a cluster benchmark, and the conversion of its rounds to a row. */
import { mergeHistograms, percentilesOf } from '../lib/latencies.js';
import { median, type Row } from '../lib/report.js';
import type { ClusterResult } from './localCluster.js';

/** The command-line options, shared by all cluster benchmarks. */
export interface Flags {
  /** Another built checkout, which `idle` compares with. */
  readonly baseline?: string;
  /** The etcd binary, which `strong` compares with. */
  readonly etcd?: string;
  readonly json: boolean;
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
}

/** Prints a line of human-readable output. */
export type Print = (text: string) => void;

/** Starts and stops its own nodes, prints its table and ratios, and resolves with its rows. */
export type Benchmark = (flags: Flags, print: Print) => Promise<readonly Row[]>;

/** CPU time of all nodes per operation, in microseconds. */
export function cpuUsOf({ operations, cpuSeconds }: ClusterResult): number {
  return (cpuSeconds * 1e6) / operations;
}

/** Summarizes rounds: medians of throughput and CPU time, percentiles over all requests. */
export function rowOf(scenario: string, rounds: readonly ClusterResult[]): Row {
  const latencies = mergeHistograms(rounds.flatMap((round) => round.latencies));
  return {
    system: 'orlop',
    scenario,
    opsPerSecond: median(rounds.map(({ operations, seconds }) => operations / seconds)),
    ...percentilesOf(latencies),
    cpuUsPerOp: median(rounds.map(cpuUsOf)),
    driverCpu: null,
  };
}
