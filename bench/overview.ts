/**
 * The default of `npm run bench`: the core, one node, a cluster and HTTP, in about a minute.
 * It shares its load generator and its report with `orlop bench`, and needs nothing but Node.
 */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { MIB } from '../src/base/sizes.js';
import { sumOf } from '../src/base/sum.js';
import type { Load } from '../src/cli/bench/generator.js';
import { mergeHistograms } from '../src/cli/bench/latencies.js';
import { describeData, runLoad, SATURATED, storeKeys } from '../src/cli/bench/load.js';
import { Progress } from '../src/cli/bench/progress.js';
import { writeReport } from '../src/cli/bench/report.js';
import { countText, errorCount, plural, type Result } from '../src/cli/bench/result.js';
import { EXIT } from '../src/cli/exitCodes.js';
import { onShutdownSignal } from '../src/cli/shutdown.js';
import { connect } from '../src/client/index.js';
import { Arena } from '../src/store/arena.js';
import { LANES_MAX } from '../src/store/geometry.js';
import { OPS_PER_TICK } from './core/job.js';
import { Threads } from './core/scale/threads.js';
import { ORLOP } from './lib/binaries.js';
import { type Defer, withCleanup } from './lib/cleanup.js';
import { positiveNumber, runBench } from './lib/commandLine.js';
import { OrlopCluster } from './lib/deployment/orlop.js';
import { DriverProcess } from './lib/driverProcess.js';
import { resultsDirectory } from './lib/report.js';
import { collectMetadata } from './lib/runMetadata.js';
import type { ServerProcess } from './lib/serverProcess.js';
import { Server } from './lib/servers.js';
import { VALUE_BYTES } from './lib/workload.js';
import { runHttp } from './server/http.js';
import { driverCpuOf, rateOf } from './server/loadTest.js';

const flags = new Command('bench overview')
  .description('Measures the core, one node, three nodes and HTTP, and writes a page of charts.')
  .option('--seconds <number>', 'measured time of each row', positiveNumber, 4)
  .option('--out <directory>', 'where to write the report', join(resultsDirectory(), 'overview'))
  .option('--json', 'print the report as JSON', false)
  .parse()
  .opts<{ seconds: number; out: string; json: boolean }>();

const CORES = availableParallelism();
/** The node and the load generator each get half of the machine, up to this many threads. */
const THREADS = Math.min(8, Math.ceil(CORES / 2));
const MEMORY_MB = 256;
const PER_FRAME = 64;
const CONNECTIONS = 50;
/** The fixed rate is about this share of the highest, at which requests are batched much better. */
const FIXED_SHARE = 0.1;

const durationMs = flags.seconds * 1000;
const warmUpMs = durationMs / 4;
const LOAD: Load = {
  urls: [],
  clientOptions: {},
  threads: THREADS,
  connections: 4 * THREADS,
  depth: 64,
  prefix: 'bench:',
  keys: 100_000,
  valueBytes: VALUE_BYTES,
  writeShare: 0.1,
  ttlMs: 3_600_000 + 2 * durationMs,
  warmUpMs,
  durationMs,
};

/** The expected durations, for the progress bar. */
const ROW_MS = warmUpMs + durationMs;
const START_MS = 2000;
const CLUSTER_START_MS = 10_000;
const ROWS = CORES === 1 ? 7 : 8;

const progress = new Progress(process.stderr, ROWS * ROW_MS + 2 * START_MS + CLUSTER_START_MS);
const stop = new AbortController();
const results: Result[] = [];

/** Ctrl-C also reaches the nodes, so the row that it interrupts is left out. */
async function addRow(name: string, measure: () => Promise<Result>): Promise<Result> {
  stop.signal.throwIfAborted();
  progress.step(name, ROW_MS);
  const result = await measure();
  stop.signal.throwIfAborted();
  results.push(result);
  return result;
}

async function measureCore(): Promise<void> {
  progress.step('filling the store', START_MS);
  const lanes = Math.min(CORES, LANES_MAX);
  const { keys, writeShare } = LOAD;
  const createArena = () => Arena.create({ memoryBytes: (MEMORY_MB + 8 * lanes) * MIB, lanes });
  const arena = createArena();
  // The second arena is for evicting workloads, and stays untouched.
  const threads = new Threads(lanes, keys, arena, createArena());
  try {
    const share = (lane: number): number => Math.floor((keys * lane) / lanes);
    // Write until every page has been touched, so that page faults are not measured.
    do await threads.each((lane) => ({ kind: 'store', from: share(lane), to: share(lane + 1) }));
    while (arena.stats().segmentsReclaimed === 0);
    const workload = {
      name: '',
      distribution: 'uniform',
      setShare: writeShare,
      fresh: false,
    } as const;
    await threads.each(() => ({ kind: 'prepare', workload }));
    for (const count of new Set([1, lanes])) {
      const name = `core, ${plural(count, 'thread')}`;
      await addRow(name, async () => {
        await threads.run(count, PER_FRAME, warmUpMs);
        const runs = await threads.run(count, PER_FRAME, durationMs);
        return {
          name,
          description: `no sockets; latencies of batches of ${countText(OPS_PER_TICK)}`,
          requestsPerSecond: sumOf(runs, (run) => run.operations / run.seconds),
          latencies: mergeHistograms(runs.map((run) => run.latencies)),
        };
      });
    }
  } finally {
    await threads.close();
  }
}

async function measureClient(name: string, servers: readonly ServerProcess[]): Promise<void> {
  const load = { ...LOAD, urls: servers.map(({ port }) => `ws://127.0.0.1:${port}`) };
  const client = connect(load.urls);
  await storeKeys(client, load, stop.signal).finally(() => client.close());
  const saturated = `${name}, client`;
  const full = await addRow(saturated, () => runLoad(saturated, load, stop.signal));
  const rate = Math.max(1, Number((full.requestsPerSecond * FIXED_SHARE).toPrecision(1)));
  const fixed = `${name}, fixed rate`;
  await addRow(fixed, () => runLoad(fixed, { ...load, rate }, stop.signal));
}

/** The client costs more than the node, so a driver that sends prepared frames finds its limit. */
async function measureRawFrames({ port }: Server): Promise<void> {
  const name = '1 node, raw frames';
  const { keys, depth, writeShare: setShare } = LOAD;
  await addRow(name, async () => {
    const driver = await DriverProcess.open({ system: 'orlop', port, connections: CONNECTIONS });
    try {
      await driver.preload(keys);
      const timing = { warmMs: warmUpMs, measuredMs: durationMs };
      const run = await driver.run({ keys, setShare, depth, perFrame: depth, ...timing });
      return {
        name,
        description: `${CONNECTIONS} connections at depth ${depth}, encoded in advance`,
        requestsPerSecond: rateOf(run),
        latencies: mergeHistograms([run.latencies]),
        isGeneratorSaturated: driverCpuOf(run) > SATURATED,
      };
    } finally {
      await driver.close();
    }
  });
}

/** Reads the keys that `measureRawFrames` has stored. */
async function measureHttp({ port }: Server): Promise<void> {
  const name = '1 node, HTTP GET';
  const settings = { connections: CONNECTIONS, keys: LOAD.keys };
  await addRow(name, async () => {
    await runHttp({ method: 'GET', port }, warmUpMs, settings);
    const run = await runHttp({ method: 'GET', port }, durationMs, settings);
    return {
      name,
      description: `autocannon, ${CONNECTIONS} connections at depth 1`,
      requestsPerSecond: run.opsPerSecond,
      latencies: run.latencies,
      isGeneratorSaturated: run.driverCpu > SATURATED,
    };
  });
}

async function measureNode(defer: Defer): Promise<void> {
  progress.step('starting a node', START_MS);
  const server = await Server.start('orlop', { threads: THREADS, memoryMb: MEMORY_MB }, defer);
  await measureRawFrames(server);
  await measureHttp(server);
  await measureClient('1 node', [server]);
}

async function measureCluster(defer: Defer): Promise<void> {
  progress.step('starting three nodes', CLUSTER_START_MS);
  const { servers } = await new OrlopCluster(ORLOP, { hasLog: true }, defer).start();
  await measureClient('3 nodes', servers);
}

async function main(): Promise<void> {
  const { commit, cpu, node, takenAt } = collectMetadata([]);
  onShutdownSignal(() => stop.abort());
  try {
    await measureCore();
    await withCleanup(measureNode);
    await withCleanup(measureCluster);
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  } finally {
    progress.stop();
  }
  const suffix = stop.signal.aborted ? ' (interrupted)' : '';
  const about = [
    `Orlop ${commit}, Node ${node}, ${takenAt.slice(0, 10)}${suffix}`,
    `${CORES} × ${cpu}, shared by nodes and load generator`,
    `${describeData(LOAD)}; 3 nodes keep 3 copies, with logs`,
  ];
  const { text, json } = writeReport({ about, results }, flags.out);
  process.stdout.write(`${flags.json ? JSON.stringify(json) : text}\n`);
  if (results.some((result) => errorCount(result) > 0)) process.exitCode = EXIT.server;
}

runBench('bench', main);
