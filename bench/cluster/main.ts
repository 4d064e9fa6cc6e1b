/**
 * The cluster bench's command line: `npm run bench:cluster`. One node and a cluster of three, in
 * which each node has a copy of each key, are loaded in turns by as many drivers and connections:
 * 90 % GET and 10 % SET at level `one`. Then the cluster has fewer connections, and SETs at level
 * `all` are timed beside that: each is answered once all three nodes have it, so that none of the
 * others' copies is later than that.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { begin, positive, runBench, sayBeside, whole } from '../lib/commandLine.js';
import { verdict } from '../lib/goals.js';
import { merged, newLatencies, percentilesOf, TICKS_PER_MS } from '../lib/latencies.js';
import {
  figuresOf,
  median,
  medianRatio,
  type Row,
  rowsJson,
  table,
  usText,
  writeReport,
} from '../lib/report.js';
import { Group, type GroupResult } from './group.js';

const NODES = 3;
const THREE = `cluster ${NODES} nodes, ${NODES} copies`;
const DRIVERS = 3;
const CONNECTIONS = 16;
const DEPTH = 64;
const SET_SHARE = 0.1;
/** With one connection each, drivers try these depths until the cluster has half of its load. */
const HALF_DEPTHS = [16, 32, 48, 64, 96, 128, 192, 256, 384, 512];
/** Three nodes compile three times as much code, which is no cost of an operation. */
const WARM_MS = 5000;
const TRIAL_MS = 1000;
const PROBE_MS = 5;
const SHARE_GOAL = 0.5;
const LAG_GOAL_US = 50_000;

interface Flags {
  readonly json: boolean;
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
}

type Say = (text: string) => void;

/** One node and three, and the median over the rounds of the three's work per CPU second to its. */
interface Throughput {
  readonly rows: readonly Row[];
  readonly share: number;
}

const cpuUsOf = ({ operations, cpuSeconds }: GroupResult): number =>
  (cpuSeconds * 1e6) / operations;

function rowOf(scenario: string, rounds: readonly GroupResult[]): Row {
  const latencies = merged(rounds.flatMap((round) => round.latencies));
  return {
    system: 'orlop',
    scenario,
    opsPerSecond: median(rounds.map(({ operations, seconds }) => operations / seconds)),
    ...percentilesOf(latencies),
    cpuUsPerOp: median(rounds.map(cpuUsOf)),
    driverCpu: null,
  };
}

/** One node and three, in turns. */
async function throughput({ keys, rounds, seconds }: Flags, say: Say): Promise<Throughput> {
  const load = { keys, depth: DEPTH, setShare: SET_SHARE, measuredMs: seconds * 1000 };
  const groups: Group[] = [];
  try {
    for (const nodes of [1, NODES]) groups.push(await Group.start(nodes, DRIVERS, CONNECTIONS));
    say(`storing ${keys} keys`);
    for (const group of groups) await group.preload(keys);
    for (const group of groups) await group.run({ ...load, measuredMs: WARM_MS });
    const results = groups.map((): GroupResult[] => []);
    for (let round = 0; round < rounds; round++) {
      for (const [n, group] of groups.entries()) results[n]?.push(await group.run(load));
    }
    const [one = [], three = []] = results;
    const share = medianRatio(one.map(cpuUsOf), three.map(cpuUsOf));
    return { rows: [rowOf('cluster one node', one), rowOf(THREE, three)], share };
  } finally {
    for (const group of groups) await group.stop();
  }
}

/** Sets a key at level `all` again and again; how long each took, while `load` lasts. */
async function probe(group: Group, load: Promise<GroupResult>): Promise<Row> {
  const latencies = newLatencies();
  const over = load.then(() => true);
  const startMs = performance.now();
  let sets = 0;
  while (!(await Promise.race([over, sleep(PROBE_MS, false)]))) {
    const beganMs = performance.now();
    await group.setEverywhere(`probe-${sets++}`);
    latencies.recordValue(Math.ceil((performance.now() - beganMs) * TICKS_PER_MS));
  }
  return {
    system: 'orlop',
    scenario: `${THREE}, SET at level all`,
    opsPerSecond: (sets * 1000) / (performance.now() - startMs),
    ...percentilesOf(latencies),
    cpuUsPerOp: null,
    driverCpu: null,
  };
}

/** SETs at level `all` beside the least load that is half of `full` operations a second. */
async function lag({ keys, rounds, seconds }: Flags, full: number, say: Say): Promise<Row[]> {
  const group = await Group.start(NODES, DRIVERS, 1);
  const measure = async (depth: number, measuredMs: number): Promise<Row[]> => {
    const load = group.run({ keys, depth, setShare: SET_SHARE, measuredMs });
    const set = await probe(group, load);
    return [rowOf(`${THREE}, part of the load`, [await load]), set];
  };
  const isHalf = ([part]: readonly Row[]): boolean => (part?.opsPerSecond ?? 0) >= full / 2;
  try {
    say('fewer connections, and SETs at level all beside them');
    await group.preload(keys);
    let rows: Row[] = [];
    for (const depth of HALF_DEPTHS) {
      rows = await measure(depth, TRIAL_MS);
      if (isHalf(rows)) rows = await measure(depth, rounds * seconds * 1000);
      if (isHalf(rows)) break;
    }
    return rows;
  } finally {
    await group.stop();
  }
}

function tell(rows: readonly Row[], share: number, say: Say): void {
  const lines = rows.map((row) => [row.scenario, ...figuresOf(row)]);
  say(table(['90 % GET, 10 % SET', 'throughput', 'p50', 'p99', 'p99.9', 'CPU of nodes'], lines));
  say('latencies and processor time per operation in µs');
  const [, cluster, part, set] = rows;
  say(
    `operations per CPU second, three copies to one: ${share.toFixed(2)}, ` +
      verdict(share >= SHARE_GOAL, `≥ ${SHARE_GOAL}`),
  );
  const load = (part?.opsPerSecond ?? 0) / (cluster?.opsPerSecond ?? 1);
  const p99 = set?.p99Us ?? Number.POSITIVE_INFINITY;
  say(
    `at ${(load * 100).toFixed(0)} % of the load, p99 until all have a SET: ${usText(p99)} µs, ` +
      verdict(load >= 0.5 && p99 <= LAG_GOAL_US, '≤ 50 ms at half'),
  );
}

async function main(): Promise<void> {
  const program = new Command('bench:cluster')
    .description('Measures three nodes with a copy of each key beside one node.')
    .option('--json', 'print only the rows, as JSON; tables go to standard error', false)
    .option('--keys <number>', 'keys in the stores', whole, 100_000)
    .option('--rounds <number>', 'rounds, of which the median counts', whole, 9)
    .option('--seconds <number>', 'measured part of a round', positive, 2)
    .parse();
  const flags = program.opts<Flags>();
  const say = sayBeside(flags.json);
  const { about } = begin(say);
  const { rows: full, share } = await throughput(flags, say);
  const rows = [...full, ...(await lag(flags, full.at(-1)?.opsPerSecond ?? 0, say))];
  tell(rows, share, say);
  writeReport('cluster', rows, about);
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench('bench:cluster', main);
