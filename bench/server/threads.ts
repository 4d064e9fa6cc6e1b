/**
 * Whether writes of several keys stop a node's other threads: the throughput of two I/O threads,
 * divided by that of one, while half of the connections read and the others write unrelated keys.
 */
import { ignore } from '../../src/base/ignore.js';
import { parseExample, TEN_STRINGS } from '../commands/examples.js';
import { cycleWorkload, type Load } from '../commands/load.js';
import { deploy, type RunningSetup } from '../commands/setups.js';
import { type Binary, baselineAt, ORLOP } from '../lib/binaries.js';
import { withCleanup } from '../lib/cleanup.js';
import { median, medianRatio, type Row, rateText, table, UNMEASURED } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';

const KEYS = 100_000;
/** The first is the reference for the others. Each has the number of keys of one pass. */
const WRITES = [
  ['SETs', 'SET string2 value', 1],
  ['MSETs', `MSET ${TEN_STRINGS.join(' value ')} value`, 10],
  ['transactions', 'MULTI; INCR number; SET string2 value; EXEC', 2],
] as const;
/** The pipelines are deep, so that the load generator leaves most of its core to the node. */
const SHAPE = { connections: 8, depth: 256, value: 'x'.repeat(16) };
const WARM_UP_MS = 500;

/** The nodes are stopped in the end, so their keys need not be deleted. */
function loadOf(node: RunningSetup, example: string, keysPerPass: number): Promise<Load> {
  const keys = KEYS / keysPerPass;
  return cycleWorkload(parseExample(example), { ...SHAPE, keys, passes: keys })(node, ignore);
}

/** In commands per second. */
async function rateOf(loads: readonly Load[], ms: number): Promise<number> {
  const startMs = performance.now();
  const counts = await Promise.all(loads.map((load) => load(ms)));
  return (1000 * counts.reduce((sum, count) => sum + count)) / (performance.now() - startMs);
}

/** For each of `WRITES`: the rates of the rounds with one thread, and those with two. */
function measure(binary: Binary, { rounds, measuredMs }: Settings): Promise<number[][][]> {
  return withCleanup(async (defer) => {
    const results = WRITES.map((): { loads: Load[]; rates: number[] }[] => []);
    for (const threads of [1, 2]) {
      const node = await deploy(binary, { suffix: '', threads }, defer);
      const reads = await loadOf(node, 'GET string', 1);
      for (const [n, [, example, keys]] of WRITES.entries()) {
        const loads = [reads, await loadOf(node, example, keys)];
        await rateOf(loads, WARM_UP_MS);
        results[n]?.push({ loads, rates: [] });
      }
    }
    for (let round = 0; round < rounds; round++)
      for (const { loads, rates } of results.flat()) rates.push(await rateOf(loads, measuredMs));
    return results.map((sides) => sides.map(({ rates }) => rates));
  });
}

export async function benchThreads(settings: Settings): Promise<Row[]> {
  const rows: Row[] = [];
  const lines: string[][] = [];
  for (const binary of [ORLOP, ...settings.baseline.map(baselineAt)]) {
    let reference: number | undefined;
    const results = await measure(binary, settings);
    for (const [row, [name]] of WRITES.entries()) {
      const [one = [], two = []] = results[row] ?? [];
      const speedup = medianRatio(two, one);
      reference ??= speedup;
      const rates = [median(one), median(two)];
      const ratios = [speedup, speedup / reference].map((ratio) => ratio.toFixed(2));
      lines.push([`${binary.name}: GETs beside ${name}`, ...rates.map(rateText), ...ratios]);
      for (const [n, opsPerSecond] of rates.entries()) {
        const scenario = `threads GETs beside ${name}, ${n === 0 ? '1 thread' : '2 threads'}`;
        rows.push({ ...UNMEASURED, system: binary.id, scenario, opsPerSecond });
      }
    }
  }
  settings.print(table(['commands', '1 thread', '2 threads', '2 ÷ 1', '÷ that of SETs'], lines));
  return rows;
}
