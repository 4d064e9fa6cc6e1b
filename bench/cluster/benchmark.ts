/** The interface of a cluster benchmark, and the conversion of its rounds to a row. */
import { mergeHistograms, percentilesOf } from '../../src/cli/bench/latencies.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { median, type Row } from '../lib/report.js';
import type { ClusterResult } from './localCluster.js';

/** The rows of `full`, by their names on the command line. */
export const EVENTS = {
  steady: 'three nodes, steady',
  stopped: 'one node stopped',
  killed: 'one node killed',
  rolling: 'rolling restart with data directories',
  hinted: 'one node restarts, and has missed what its hints hold',
  overflowed: 'one node restarts, and has missed more',
  'rolling-empty': 'rolling restart without them',
  restart: 'one node alone, orderly restart',
  crash: 'one node alone, kill -9 and restart',
  join: 'a fourth node joins',
  leave: 'one of four leaves',
} as const;
export type Event = keyof typeof EVENTS;
export const EVENT_NAMES = Object.keys(EVENTS) as Event[];

/** Before the first compaction of the data log, and after several. */
export const PHASES = ['before', 'after'] as const;
export type Phase = (typeof PHASES)[number];

/** The parts of `large`, by their names on the command line. */
export const LARGE_ROWS = [
  'load',
  'steady',
  'restart',
  'crash',
  'empty',
  'join',
  'backup',
] as const;
export type LargeRow = (typeof LARGE_ROWS)[number];

/** The command-line options, shared by all cluster benchmarks. */
export interface Flags {
  /** Another built checkout, which `idle`, `full` and `large` compare with. */
  readonly baseline?: string;
  /** The etcd binary, which `strong` compares with. */
  readonly etcd?: string;
  /** The Redis binary that `full` and `large` compare with, or false for none. */
  readonly redis?: string | false;
  /** The parts of `full` to run. */
  readonly policy?: readonly string[];
  readonly phase?: readonly Phase[];
  readonly event?: readonly Event[];
  /** The parts of `large` to run, and its data. */
  readonly row?: readonly LargeRow[];
  readonly memoryFull?: boolean;
  readonly hashes?: boolean;
  /** Makes `large` measure periodic repair instead, for this many minutes. */
  readonly repair?: number;
  /** Makes it measure one full node with this many GiB instead. */
  readonly single?: number;
  readonly json: boolean;
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
}

/** Prints a line of human-readable output. */
export type Print = (text: string) => void;

/** Starts its own nodes, prints its table and ratios, and resolves with its rows. */
export type Benchmark = (flags: Flags, print: Print, defer: Defer) => Promise<readonly Row[]>;

/** This build, and then the baseline and Redis if the flags ask for them. */
export async function binariesOf(
  { baseline, redis }: Pick<Flags, 'baseline' | 'redis'>,
  print: Print,
): Promise<Binary[]> {
  const builds = baseline === undefined ? [ORLOP] : [ORLOP, baselineAt(baseline)];
  if (redis === false) return builds;
  return [...builds, ...(await findPeers(redis === undefined ? {} : { redis }, print, ['redis']))];
}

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
