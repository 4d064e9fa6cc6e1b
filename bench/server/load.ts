/** Benchmarks one node over real sockets. */
import { distribution } from '../lib/latencies.js';
import { type Row, writeResult } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import { loadTable, measure, rowOf, type Target } from './loadTest.js';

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
