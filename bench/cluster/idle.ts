/**
 * CPU time and wake-ups of nodes that get no requests. All nodes of all builds run at once and are
 * measured over the same intervals, so they share whatever else happens on the machine.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../src/client/index.js';
import { type Binary, baselineAt, ORLOP } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { OrlopCluster } from '../lib/deployment/orlop.js';
import { type ThreadUsage, threadUsageOf } from '../lib/processCpu.js';
import { median, medianRatio, type Row, table, UNMEASURED } from '../lib/report.js';
import type { ServerProcess } from '../lib/serverProcess.js';
import type { Flags, Print } from './benchmark.js';

interface Scenario {
  readonly name: string;
  readonly nodes: number;
  /** Whether the nodes have a data directory and hold keys, half of them with a TTL. */
  readonly hasData: boolean;
}

const SCENARIOS: readonly Scenario[] = [
  { name: '3 nodes, empty', nodes: 3, hasData: false },
  { name: '3 nodes, keys and data directory', nodes: 3, hasData: true },
  { name: '1 node, empty', nodes: 1, hasData: false },
  { name: '1 node, keys and data directory', nodes: 1, hasData: true },
];
/** Outlasts what follows a start: the cleanup pass after a minute, and V8 shrinking its heaps. */
const SETTLE_MS = 130_000;
const BATCH_KEYS = 1000;
const VALUE = new Uint8Array(100);
const TTL_MS = 3_600_000;

/** The nodes of one build in one scenario, and their mean usage per second in each round. */
interface Group {
  readonly scenario: Scenario;
  readonly binary: Binary;
  readonly servers: readonly ServerProcess[];
  readonly rounds: ThreadUsage[];
}

async function storeKeys({ port }: ServerProcess, keys: number): Promise<void> {
  const client = connect(`ws://127.0.0.1:${port}`);
  try {
    for (let first = 0; first < keys; first += BATCH_KEYS) {
      const batch = Array.from({ length: Math.min(BATCH_KEYS, keys - first) }, (_, n) =>
        client.set(`key ${first + n}`, VALUE, n % 2 === 0 ? {} : { ttl: TTL_MS }),
      );
      await Promise.all(batch);
    }
  } finally {
    await client.close();
  }
}

/** Adds one round to a group. */
async function measure({ servers, rounds }: Group, seconds: number): Promise<void> {
  const read = (): Map<string, ThreadUsage> =>
    new Map(servers.flatMap(({ pid }) => [...threadUsageOf(pid)]));
  const [before, startMs] = [read(), performance.now()];
  await sleep(seconds * 1000);
  const [after, endMs] = [read(), performance.now()];
  const perSecond = (name: keyof ThreadUsage): number => {
    let total = 0;
    for (const [id, usage] of after) total += usage[name] - (before.get(id)?.[name] ?? 0);
    return (total * 1000) / (endMs - startMs) / servers.length;
  };
  rounds.push({ cpuSeconds: perSecond('cpuSeconds'), wakeups: perSecond('wakeups') });
}

const cpuOf = ({ rounds }: Group): number[] => rounds.map(({ cpuSeconds }) => cpuSeconds);
const wakeupsOf = ({ rounds }: Group): number => median(rounds.map(({ wakeups }) => wakeups));

/** The operation of a row is a wake-up. */
function rowOf(group: Group): Row {
  return {
    ...UNMEASURED,
    system: group.binary.id,
    scenario: `idle ${group.scenario.name}`,
    opsPerSecond: wakeupsOf(group),
    cpuUsPerOp: (median(cpuOf(group)) * 1e6) / wakeupsOf(group),
  };
}

function report(groups: readonly Group[], print: Print): void {
  const lines = groups.map((group) => [
    group.scenario.name,
    group.binary.name,
    `${(median(cpuOf(group)) * 100).toFixed(2)} %`,
    wakeupsOf(group).toFixed(0),
  ]);
  print(table(['per idle node', 'build', 'CPU of a core', 'wake-ups/s'], lines));
  for (const scenario of SCENARIOS) {
    const [ours, baseline] = groups.filter((group) => group.scenario === scenario);
    if (ours === undefined || baseline === undefined) continue;
    const ratio = medianRatio(cpuOf(ours), cpuOf(baseline));
    print(`idle CPU against the baseline, ${scenario.name}: ${ratio.toFixed(2)}`);
  }
}

/** Measures idle nodes of this build and, with `--baseline`, of another. */
export async function benchIdle(flags: Flags, print: Print, defer: Defer): Promise<Row[]> {
  const binaries = flags.baseline === undefined ? [ORLOP] : [ORLOP, baselineAt(flags.baseline)];
  const groups: Group[] = [];
  for (const scenario of SCENARIOS) {
    print(`starting ${scenario.name}`);
    for (const binary of binaries) {
      const { nodes, hasData } = scenario;
      const cluster = await new OrlopCluster(binary, { nodes, hasLog: hasData }, defer).start();
      groups.push({ scenario, binary, servers: cluster.servers, rounds: [] });
      if (hasData) await storeKeys(cluster.at(0), flags.keys);
    }
  }
  print(`waiting ${SETTLE_MS / 1000} s for the nodes to settle`);
  await sleep(SETTLE_MS);
  for (let round = 0; round < flags.rounds; round++) {
    await Promise.all(groups.map((group) => measure(group, flags.seconds)));
  }
  report(groups, print);
  return groups.map(rowOf);
}
