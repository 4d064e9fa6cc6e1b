/** The load test harness: starts and preloads servers, measures them in rounds, and stops them. */
import type { Histogram } from 'hdr-histogram-js';
import {
  distribution,
  mergeHistograms,
  percentilesOf,
  percentileUs,
} from '../../src/cli/bench/latencies.js';
import type { Binary } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import type { RunResult } from '../lib/driver/messages.js';
import { DriverProcess } from '../lib/driverProcess.js';
import { median, type Row, rateText, table, usText, writeResult } from '../lib/report.js';
import { freePort, Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';
import { SCENARIOS, type Scenario, scenariosOf } from './scenarios.js';

/** A preloaded server and its driver. */
export interface Target {
  readonly binary: Binary;
  readonly server: Server;
  readonly driver: DriverProcess;
}

/** The results of one scenario on one server. */
export interface LoadResult {
  readonly binary: Binary;
  readonly scenario: Scenario;
  /** One per round, in order. */
  readonly rounds: readonly RunResult[];
  /** Merged over all rounds. */
  readonly latencies: Histogram;
}

/** Operations per second of one round. */
export const rateOf = (round: RunResult): number => round.operations / round.seconds;
/** Server CPU time per operation in one round, in microseconds. */
export const cpuUsOf = (round: RunResult): number =>
  (round.serverCpuSeconds * 1e6) / round.operations;
/** Fraction of a core that the driver used in one round. */
export const driverCpuOf = (round: RunResult): number => round.driverCpuSeconds / round.seconds;

const WARM_MS = 400;

async function openTarget(binary: Binary, settings: Settings, defer: Defer): Promise<Target> {
  const { system, name, path, tls, usersFile } = binary;
  const { threads, node, listener, connections, valueBytes } = settings;
  const flags = ['--listener', listener, ...(usersFile ? ['--users-file', usersFile] : [])];
  const respPort = binary.usesResp ? await freePort() : undefined;
  if (respPort !== undefined) flags.push('--resp-port', String(respPort));
  const server = await Server.start(system, { path, threads, node, flags, tls }, defer);
  const { port, pid } = server;
  const driver = await DriverProcess.open(
    {
      system: respPort === undefined ? system : 'redis',
      port: respPort ?? port,
      pid,
      connections,
      valueBytes,
      tls: tls !== undefined,
    },
    defer,
  );
  if (system === 'orlop' && (tls ?? usersFile) === undefined)
    settings.print(`${name}: ${await describeNode(port)}`);
  settings.print(`${name}: storing ${settings.keys} keys and reading them back`);
  await driver.preload(settings.keys);
  return { binary, server, driver };
}

/** Reads the settings in effect, so that a fallback to another listener cannot go unnoticed. */
async function describeNode(port: number): Promise<string> {
  const reply = await fetch(`http://127.0.0.1:${port}/v1/stats`);
  const { server, settings } = (await reply.json()) as {
    server: { node: string };
    settings: { listener: string; threads: number };
  };
  return `Node ${server.node}, ${settings.listener} listener, --threads ${settings.threads}`;
}

/** Starts and preloads a server for each binary, runs `work`, and stops them even if it fails. */
export function withTargets<T>(
  binaries: readonly Binary[],
  settings: Settings,
  work: (targets: readonly Target[]) => Promise<T>,
): Promise<T> {
  return withCleanup(async (defer) => {
    const targets: Target[] = [];
    for (const binary of binaries) targets.push(await openTarget(binary, settings, defer));
    return work(targets);
  });
}

/**
 * Measures the runs of `order`: by default, every scenario on every target. Within a round the
 * targets alternate scenario by scenario, so that drift in machine speed affects all alike.
 */
export async function measure(
  targets: readonly Target[],
  settings: Settings,
  order = runOrder(targets),
): Promise<LoadResult[]> {
  const runs = order.map(([target, scenario]) => {
    return { target, scenario, rounds: [] as RunResult[] };
  });
  const { keys, measuredMs } = settings;
  for (let round = 0; round < settings.rounds; round++) {
    for (const { target, scenario, rounds } of runs) {
      rounds.push(await target.driver.run({ ...scenario, keys, measuredMs, warmMs: WARM_MS }));
    }
  }
  return runs.map(({ target, scenario, rounds }) => {
    const latencies = mergeHistograms(rounds.map((round) => round.latencies));
    return { binary: target.binary, scenario, rounds, latencies };
  });
}

/** The runs of one round, ordered by scenario and then by target. */
export function runOrder<T extends Pick<Target, 'binary'>>(
  targets: readonly T[],
): (readonly [T, Scenario])[] {
  return SCENARIOS.flatMap((scenario) =>
    targets
      .filter(({ binary }) => scenariosOf(binary.system).includes(scenario))
      .map((target) => [target, scenario] as const),
  );
}

/** Summarizes a result: medians over the rounds, and percentiles of the merged latencies. */
export function rowOf(result: LoadResult): Row {
  const { binary, scenario, rounds, latencies } = result;
  return {
    system: binary.id,
    server: binary.name,
    scenario: `load ${scenario.name}`,
    opsPerSecond: median(rounds.map(rateOf)),
    ...percentilesOf(latencies),
    cpuUsPerOp: median(rounds.map(cpuUsOf)),
    driverCpu: median(rounds.map(driverCpuOf)),
  };
}

/** At this CPU utilization, the driver may be limiting the throughput. */
const DRIVER_BUSY = 0.95;

function line(result: LoadResult): string[] {
  const row = rowOf(result);
  const driver = row.driverCpu ?? 0;
  const percentiles = [50, 90, 99, 99.9, 99.99, 100];
  return [
    result.binary.name,
    result.scenario.name,
    rateText(row.opsPerSecond),
    ...percentiles.map((percent) => usText(percentileUs(result.latencies, percent))),
    usText(row.cpuUsPerOp),
    `${(driver * 100).toFixed(0)} %${driver >= DRIVER_BUSY ? '*' : ''}`,
  ];
}

/** Formats all results as a table. */
export function loadTable(results: readonly LoadResult[]): string {
  const head = ['server', 'scenario', 'throughput', 'p50', 'p90', 'p99', 'p99.9', 'p99.99', 'max'];
  const drawn = table([...head, 'server CPU', 'driver'], results.map(line));
  const units = 'latencies and server CPU per operation in µs';
  return `${drawn}\n${units}; * the driver was saturated, so the server may be faster`;
}

/** HDR percentile ticks per half distance in the printed distribution. */
const PRINTED_TICKS = 1;

/** Benchmarks a preloaded node, prints the table and latency distributions, returns the rows. */
export async function benchLoad(target: Target, settings: Settings): Promise<Row[]> {
  const results = await measure([target], settings);
  settings.print(loadTable(results));
  for (const { scenario, latencies } of results) {
    settings.print(
      `\n${scenario.name}: latencies in µs\n${distribution(latencies, PRINTED_TICKS)}`,
    );
    const name = `load-${scenario.name}`.replaceAll(/\W+/g, '-');
    writeResult(`${name}.hgrm`, distribution(latencies));
  }
  return results.map(rowOf);
}
