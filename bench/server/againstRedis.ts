/**
 * The comparisons with Redis that `peers` does not cover: pipelined requests on the portable
 * listener, large values and the Redis port. Rounds alternate between the servers, as in `peers`.
 */

import { mergeHistograms, percentileUs } from '../../src/cli/bench/latencies.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import type { RunResult } from '../lib/driver/messages.js';
import { medianRatio, type Row, table } from '../lib/report.js';
import { MEMORY_MB } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';
import { VALUE_BYTES } from '../lib/workload.js';
import {
  cpuUsOf,
  type LoadResult,
  loadTable,
  measure,
  rowOf,
  type Target,
  withTargets,
} from './loadTest.js';
import { DEPTH_1, DEPTH_16, DEPTH_64, type Scenario } from './scenarios.js';

const PORTABLE_SCENARIOS: readonly Scenario[] = [
  { ...DEPTH_16, name: 'portable, depth 16' },
  { ...DEPTH_64, name: 'portable, depth 64' },
];

const RESP_SCENARIOS: readonly Scenario[] = [
  { ...DEPTH_1, name: 'RESP, depth 1', setShare: 0.1 },
  { ...DEPTH_16, name: 'RESP, depth 16', setShare: 0.1 },
  { ...DEPTH_64, name: 'RESP, depth 64', setShare: 0.1 },
];

const KIB = 1024;
const LARGE_VALUE_BYTES = [4 * KIB, 64 * KIB];
/** The total size of the large values: beyond the CPU's caches, and well within `--memory`. */
const DATA_BYTES = 128 * KIB * KIB;

/** Pipelined GETs on the portable listener. `--node` selects the version of Node. */
export async function benchPortable(settings: Settings): Promise<Row[]> {
  const results = await compare(PORTABLE_SCENARIOS, { ...settings, listener: 'portable' });
  return results.map(rowOf);
}

/** 90 % GET and 10 % SET on the Redis port, from the same driver as for Redis. */
export async function benchResp(settings: Settings): Promise<Row[]> {
  return (await compare(RESP_SCENARIOS, settings, true)).map(rowOf);
}

/** GET and SET of large values, one at a time on each connection. */
export async function benchValues(settings: Settings): Promise<Row[]> {
  const rows: Row[] = [];
  for (const valueBytes of LARGE_VALUE_BYTES) {
    const scenarios = (['GET', 'SET'] as const).map((command) => {
      const name = `${command} ${valueBytes / KIB} KiB`;
      return { ...DEPTH_1, name, setShare: command === 'SET' ? 1 : 0 };
    });
    const keys = Math.min(settings.keys, DATA_BYTES / valueBytes);
    rows.push(...(await compare(scenarios, { ...settings, keys, valueBytes })).map(rowOf));
  }
  return rows;
}

async function compare(
  scenarios: readonly Scenario[],
  settings: Settings,
  usesResp = false,
): Promise<LoadResult[]> {
  const { print } = settings;
  const baselines = settings.baseline.map((directory) => ({ ...baselineAt(directory), usesResp }));
  const others = [...baselines, ...(await findPeers(settings, print, ['redis']))];
  const orlop = { ...ORLOP, usesResp };
  const results = await withTargets([orlop, ...others], settings, async (targets) => {
    if (scenarios.some(({ setShare }) => setShare)) await warmMemory(targets, settings);
    const order = scenarios.flatMap((scenario) =>
      targets.map((target) => [target, scenario] as const),
    );
    return measure(targets, settings, order);
  });
  print(loadTable(results));
  for (const other of others) print(`\n${ratioTable(scenarios, results, orlop, other)}`);
  return results;
}

/**
 * Orlop appends every write, so it touches all of `--memory` once before it reuses any. Without
 * this step, the rounds would measure the kernel's first-touch page faults instead of a node that
 * has been running for a while. Every server gets the same writes.
 */
async function warmMemory(targets: readonly Target[], settings: Settings): Promise<void> {
  const { keys, valueBytes = VALUE_BYTES } = settings;
  const writes = (1.25 * MEMORY_MB * KIB * KIB) / valueBytes;
  const run = { ...DEPTH_16, keys, setShare: 1, warmMs: 0, measuredMs: 250 };
  for (const { driver } of targets) {
    for (let done = 0; done < writes; ) done += (await driver.run(run)).operations;
  }
}

const p99Of = (round: RunResult): number => percentileUs(mergeHistograms([round.latencies]), 99);

function ratioTable(
  scenarios: readonly Scenario[],
  results: readonly LoadResult[],
  orlop: Binary,
  other: Binary,
): string {
  const lines = scenarios.map((scenario) => {
    const roundsOf = (binary: Binary): readonly RunResult[] =>
      results.find((result) => result.binary === binary && result.scenario === scenario)?.rounds ??
      [];
    const ratio = (metric: (round: RunResult) => number): string =>
      medianRatio(roundsOf(orlop).map(metric), roundsOf(other).map(metric)).toFixed(2);
    return [scenario.name, ratio(cpuUsOf), ratio(p99Of)];
  });
  return table([`${orlop.name} / ${other.name}`, 'ratio of CPU per op', 'ratio of p99'], lines);
}
