/**
 * Runs the same load against Orlop and other servers in alternating rounds and reports the ratios.
 * Every server gets a batch of requests in one write; for Orlop a batch is one WebSocket frame.
 */

import { distribution } from '../../src/cli/bench/latencies.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import type { RunResult } from '../lib/driver/messages.js';
import { medianRatio, type Row, table, writeResult } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import {
  cpuUsOf,
  type LoadResult,
  loadTable,
  measure,
  rateOf,
  rowOf,
  withTargets,
} from './loadTest.js';
import type { Scenario } from './scenarios.js';

/** Compares Orlop with the baseline builds and the available peers. */
export async function benchPeers(settings: Settings): Promise<Row[]> {
  const { print } = settings;
  const others = [...settings.baseline.map(baselineAt), ...(await findPeers(settings, print))];
  const binaries = [ORLOP, ...others];
  const results = await withTargets(binaries, settings, (targets) => measure(targets, settings));
  print(loadTable(results));
  for (const other of others) print(`\n${ratioTable(results, ORLOP, other)}`);
  for (const { binary, scenario, latencies } of results) {
    const name = `peers ${binary.name} ${scenario.name}`.replaceAll(/[^\w.]+/g, '-');
    writeResult(`${name.toLowerCase()}.hgrm`, distribution(latencies));
  }
  const redis = others.find(({ id }) => id === 'redis');
  return results.map((result) => {
    if (redis === undefined) return rowOf(result);
    const theirs = counterpart(results, redis, result.scenario).rounds;
    const cpuRatio = medianRatio(result.rounds.map(cpuUsOf), theirs.map(cpuUsOf));
    return { ...rowOf(result), cpuRatio };
  });
}

/** The result of `other` in the same scenario, or at the same depth if it has no frames. */
function counterpart(
  results: readonly LoadResult[],
  other: Binary,
  scenario: Scenario,
): LoadResult {
  const candidates = results.filter(({ binary }) => binary === other);
  const found =
    candidates.find((result) => result.scenario === scenario) ??
    candidates.find((result) => result.scenario.depth === scenario.depth);
  if (found === undefined) throw new Error(`${other.name} was not measured at ${scenario.name}`);
  return found;
}

function ratioTable(results: readonly LoadResult[], ours: Binary, other: Binary): string {
  const lines = results
    .filter(({ binary }) => binary === ours)
    .map(({ scenario, rounds }) => {
      const theirs = counterpart(results, other, scenario).rounds;
      const ratio = (metric: (round: RunResult) => number): number =>
        medianRatio(rounds.map(metric), theirs.map(metric));
      return [scenario.name, ratio(cpuUsOf).toFixed(2), ratio(rateOf).toFixed(2)];
    });
  return table(
    [`${ours.name} / ${other.name}`, 'ratio of CPU per op', 'ratio of throughput'],
    lines,
  );
}
