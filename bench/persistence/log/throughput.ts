/**
 * Measures the data log's cost under a load of 90 % GET and 10 % SET, compared with a node without
 * persistence and with the AOF of Redis and Valkey. All servers hold the same keys and alternate in
 * each round, so that drift in machine speed affects all of them alike.
 *
 * Redis syncs before it sends any response of an iteration of its event loop. Orlop syncs on
 * another thread and does not delay plain reads, so its lead grows with the time of a sync.
 */
import { mergeHistograms, percentilesOf } from '../../../src/cli/bench/latencies.js';
import { type Binary, ORLOP } from '../../lib/binaries.js';
import { type Defer, temporaryDirectory } from '../../lib/cleanup.js';
import type { RunResult } from '../../lib/driver/messages.js';
import { DriverProcess } from '../../lib/driverProcess.js';
import { median, medianRatio, metricCells, table } from '../../lib/report.js';
import { type DataOptions, Server } from '../../lib/servers.js';
import { cpuUsOf, driverCpuOf, rateOf } from '../../server/loadTest.js';
import type { LogRow } from './rows.js';
import type { LogSettings } from './settings.js';
import { slowSync } from './slowSync.js';

const SET_SHARE = 0.1;
const WARM_MS = 1000;
const START_TIMEOUT_MS = 60_000;

/** A server and its fsync policy; undefined means no persistence. */
interface Subject {
  readonly binary: Binary;
  readonly fsync: DataOptions['fsync'] | undefined;
}

/** Servers that are measured side by side under one load. */
interface Comparison {
  readonly name: string;
  readonly connections: number;
  readonly depth: number;
  /** Minimum fsync latency. Undefined uses the disk as it is. */
  readonly syncMs?: number;
  /** The first is compared with each of the others. */
  readonly subjects: readonly Subject[];
}

const NO_PERSISTENCE: Subject = { binary: ORLOP, fsync: undefined };

const modeOf = ({ fsync }: Subject): string => (fsync ? `fsync ${fsync}` : 'no persistence');
const nameOf = (subject: Subject): string => `${subject.binary.name}, ${modeOf(subject)}`;

function everysec(peers: readonly Binary[]): Comparison {
  const others = peers.map((binary): Subject => ({ binary, fsync: 'everysec' }));
  return {
    name: 'depth 64',
    connections: 50,
    depth: 64,
    subjects: [{ binary: ORLOP, fsync: 'everysec' }, NO_PERSISTENCE, ...others],
  };
}

const CONNECTIONS_UNDER_ALWAYS = [50, 200];

function always(peers: readonly Binary[], depth: number, syncMs?: number): Comparison[] {
  const others = peers.map((binary): Subject => ({ binary, fsync: 'always' }));
  // A node without persistence gives the upper bound for any data log.
  const bound = syncMs === undefined ? [NO_PERSISTENCE] : [];
  return CONNECTIONS_UNDER_ALWAYS.map((connections) => ({
    name: `${connections} connections, depth ${depth}${syncMs ? `, ${syncMs} ms syncs` : ''}`,
    connections,
    depth,
    ...(syncMs === undefined ? {} : { syncMs }),
    subjects: [{ binary: ORLOP, fsync: 'always' }, ...others, ...bound],
  }));
}

/** The comparisons that make up one part of the benchmark. */
export function comparisonsOf(
  part: 'everysec' | 'always',
  { peers, syncMs }: LogSettings,
): Comparison[] {
  if (part === 'everysec') return [everysec(peers)];
  return [...always(peers, 64), ...always(peers, 1), ...always(peers, 1, syncMs)];
}

interface Runner {
  readonly subject: Subject;
  readonly server: Server;
  readonly driver: DriverProcess;
}

/** Runs one comparison, prints it and returns its rows. */
export async function benchThroughput(
  comparison: Comparison,
  settings: LogSettings,
  defer: Defer,
): Promise<LogRow[]> {
  const runners: Runner[] = [];
  for (const subject of comparison.subjects) {
    runners.push(await startRunner(comparison, subject, settings, defer));
  }
  const rounds = await measure(runners, comparison, settings);
  return report(comparison, rounds, settings);
}

async function startRunner(
  { connections, syncMs }: Comparison,
  subject: Subject,
  { dir, threads, keys, flags, print }: LogSettings,
  defer: Defer,
): Promise<Runner> {
  const { binary, fsync } = subject;
  const { system, path } = binary;
  const directory = temporaryDirectory(defer, dir);
  const options = { path, threads, startTimeoutMs: START_TIMEOUT_MS };
  // Preload under `everysec` for speed; a restart under `always` then recovers the keys.
  const loading = fsync && { data: { directory, fsync: 'everysec' } as const, flags };
  const server = await Server.start(system, { ...options, ...loading }, defer);
  print(`${nameOf(subject)}: storing ${keys} keys and reading them back`);
  await preload(server, keys);
  if (fsync !== 'always')
    return { subject, server, driver: await openDriver(server, connections, defer) };
  await server.stop();
  const env = syncMs === undefined ? {} : slowSync(temporaryDirectory(defer, dir), syncMs);
  const restarted = await Server.start(
    system,
    {
      ...options,
      data: { directory, fsync },
      flags,
      env,
    },
    defer,
  );
  return { subject, server: restarted, driver: await openDriver(restarted, connections, defer) };
}

/** Starts a driver connected to `server`. */
export function openDriver(
  { system, port, pid }: Server,
  connections: number,
  defer?: Defer,
): Promise<DriverProcess> {
  return DriverProcess.open({ system, port, pid, connections }, defer);
}

/** Stores `keys` keys using a temporary driver. */
export async function preload(server: Server, keys: number): Promise<void> {
  const driver = await openDriver(server, 10);
  await driver.preload(keys);
  await driver.close();
}

async function measure(
  runners: readonly Runner[],
  { depth }: Comparison,
  { rounds, measuredMs, keys }: LogSettings,
): Promise<Map<Subject, RunResult[]>> {
  const results = new Map<Subject, RunResult[]>();
  const run = { keys, depth, perFrame: 1, setShare: SET_SHARE, warmMs: WARM_MS, measuredMs };
  for (let round = 0; round < rounds; round++) {
    for (const { subject, driver } of runners) {
      const result = await driver.run(run);
      results.set(subject, [...(results.get(subject) ?? []), result]);
    }
  }
  return results;
}

function report(
  comparison: Comparison,
  results: ReadonlyMap<Subject, readonly RunResult[]>,
  { print }: LogSettings,
): LogRow[] {
  const rows = comparison.subjects.map((subject) => rowOf(comparison, subject, results));
  const head = ['90 % GET, 10 % SET', 'throughput', 'p50', 'p99', 'p99.9', 'server CPU', 'driver'];
  print(table(head, rows.map(lineOf)));
  print('latencies and server CPU per operation in µs');
  const [first = NO_PERSISTENCE, ...others] = comparison.subjects;
  const rates = (subject: Subject): number[] => (results.get(subject) ?? []).map(rateOf);
  for (const against of others) {
    const ratio = medianRatio(rates(first), rates(against));
    print(`${nameOf(first)} / ${nameOf(against)}: throughput ${ratio.toFixed(2)}`);
  }
  return rows;
}

function rowOf(
  comparison: Comparison,
  subject: Subject,
  results: ReadonlyMap<Subject, readonly RunResult[]>,
): LogRow {
  const rounds = results.get(subject) ?? [];
  const latencies = mergeHistograms(rounds.map((round) => round.latencies));
  return {
    system: subject.binary.id,
    server: subject.binary.name,
    scenario: `log ${comparison.name}, ${modeOf(subject)}`,
    opsPerSecond: median(rounds.map(rateOf)),
    ...percentilesOf(latencies),
    cpuUsPerOp: median(rounds.map(cpuUsOf)),
    driverCpu: median(rounds.map(driverCpuOf)),
    writtenPerByte: null,
  };
}

function lineOf(row: LogRow): string[] {
  const driver = `${((row.driverCpu ?? 0) * 100).toFixed(0)} %`;
  return [`${row.server}: ${row.scenario}`, ...metricCells(row), driver];
}
