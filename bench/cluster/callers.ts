/** Closed-loop load from concurrent callers of a client library, in this process. */
import { setTimeout as sleep } from 'node:timers/promises';
import { encodeIntoCompressedBase64 } from 'hdr-histogram-js';
import { LatencyCounts, mergeHistograms, percentileUs } from '../../src/cli/bench/latencies.js';
import type { ClientOptions } from '../../src/client/index.js';
import { ORLOP } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { cpuSecondsOf } from '../lib/processCpu.js';
import { median, metricCells, type Row, table } from '../lib/report.js';
import { type Flags, rowOf } from './benchmark.js';
import type { ClusterResult } from './localCluster.js';

export const NODES = 3;
export const CALLERS = 256;
export const VALUE = 'x'.repeat(100);
/** A multiple of `CALLERS`, so that no two callers share a key. */
export const KEYS = Array.from(
  { length: 16 * CALLERS },
  (_, n) => `key:${String(n).padStart(12, '0')}`,
);
/** Replication that continues after the last response is part of the cost. */
export const DRAIN_MS = 100;
/** Three servers compile their code on the cores that also run the load. */
export const MIN_WARM_UP_SECONDS = 3;

/** One way to read and write. Both methods reject on an error. */
export interface Contender {
  readonly system: string;
  readonly name: string;
  /** The server processes. */
  readonly pids: readonly number[];
  /** Stores `VALUE`. */
  write(key: string): Promise<unknown>;
  read(key: string): Promise<unknown>;
  /** Stores `VALUE` so that every later read finds it. Default: `write`. */
  preload?(key: string): Promise<unknown>;
}

export interface Workload {
  readonly name: string;
  readonly command: 'read' | 'write';
  readonly callers: number;
}

export const WORKLOADS = {
  write: { name: `write, ${CALLERS} callers`, command: 'write', callers: CALLERS },
  read: { name: `read, ${CALLERS} callers`, command: 'read', callers: CALLERS },
  sequentialWrite: { name: 'sequential write', command: 'write', callers: 1 },
  sequentialRead: { name: 'sequential read', command: 'read', callers: 1 },
} as const satisfies Record<string, Workload>;

export interface Round extends ClusterResult {
  /** The fraction of a core that the callers used. */
  readonly driverCpu: number;
}

/** The rounds of one contender under one workload. */
export interface Series {
  readonly rounds: readonly Round[];
  readonly row: Row;
}

/** The median latency of a round, in microseconds. */
export function medianUsOf({ latencies }: Round): number {
  return percentileUs(mergeHistograms(latencies), 50);
}

export async function preload(contender: Contender): Promise<void> {
  const store = contender.preload ?? contender.write;
  for (let at = 0; at < KEYS.length; at += CALLERS)
    await Promise.all(KEYS.slice(at, at + CALLERS).map((key) => store(key)));
}

export async function measure(
  contender: Contender,
  workload: Workload,
  seconds: number,
): Promise<Round> {
  const { command, callers } = workload;
  const serverCpu = (): number => contender.pids.reduce((sum, pid) => sum + cpuSecondsOf(pid), 0);
  const latencies = new LatencyCounts();
  const [cpuBefore, ownBefore, startMs] = [serverCpu(), process.cpuUsage(), performance.now()];
  let operations = 0;
  const call = async (first: number): Promise<void> => {
    for (let n = first, sentMs = startMs; sentMs < startMs + seconds * 1000; n += callers) {
      const key = KEYS[n % KEYS.length] ?? '';
      const result = await contender[command](key);
      if (command === 'read' && result !== VALUE)
        throw new Error(`${contender.name} returned a wrong value for ${key}: ${result}`);
      const nowMs = performance.now();
      latencies.record(nowMs - sentMs, 1);
      sentMs = nowMs;
      operations++;
    }
  };
  await Promise.all(Array.from({ length: callers }, (_, first) => call(first)));
  const elapsedMs = performance.now() - startMs;
  const { user, system } = process.cpuUsage(ownBefore);
  await sleep(DRAIN_MS);
  return {
    operations,
    seconds: elapsedMs / 1000,
    cpuSeconds: serverCpu() - cpuBefore,
    latencies: [encodeIntoCompressedBase64(latencies.histogram())],
    driverCpu: (user + system) / 1000 / elapsedMs,
  };
}

/** Runs a warm-up round and then the measured ones. Returns a series for each contender. */
export async function alternate(
  contenders: readonly Contender[],
  workload: Workload,
  { rounds: count, seconds }: Pick<Flags, 'rounds' | 'seconds'>,
): Promise<Series[]> {
  const all = contenders.map((contender) => ({ contender, rounds: [] as Round[] }));
  const warmUpSeconds = Math.max(MIN_WARM_UP_SECONDS, seconds);
  for (const contender of contenders) await measure(contender, workload, warmUpSeconds);
  for (let round = 0; round < count; round++)
    for (const { contender, rounds } of all)
      rounds.push(await measure(contender, workload, seconds));
  return all.map(({ contender: { system, name }, rounds }) => {
    const driverCpu = median(rounds.map((round) => round.driverCpu));
    return { rounds, row: { ...rowOf(workload.name, rounds), system, server: name, driverCpu } };
  });
}

export function tableOf(rows: readonly Row[], title = `${NODES} nodes`): string {
  const head = [title, 'throughput', 'p50', 'p99', 'p99.9', 'server CPU', 'client CPU'];
  const lines = rows.map((row) => [
    `${row.scenario}: ${row.server}`,
    ...metricCells(row),
    `${Math.round(100 * (row.driverCpu ?? 0))} %`,
  ]);
  return `${table(head, lines)}\nlatencies and server CPU per operation in µs`;
}

/** Strong writes are synced whatever the fsync policy is. */
export function startDurableCluster(defer: Defer): Promise<OrlopCluster> {
  return new OrlopCluster(ORLOP, { hasLog: true }, defer).start();
}

/** The cache of `cluster`, through a client of its own. */
export function cacheContender(
  cluster: OrlopCluster,
  name: string,
  options?: ClientOptions,
): Contender {
  const client = cluster.connect(options);
  return {
    system: 'orlop',
    name,
    pids: cluster.pids,
    write: (key) => client.set(key, VALUE),
    read: (key) => client.get(key),
    preload: (key) => client.set(key, VALUE, { level: 'all' }),
  };
}

/** The strong keyspace of `cluster`. */
export function strongContender(cluster: OrlopCluster, name: string): Contender {
  const { strong } = cluster.connect();
  return {
    system: 'orlop',
    name,
    pids: cluster.pids,
    write: (key) => strong.set(key, VALUE),
    read: (key) => strong.get(key),
  };
}
