/**
 * Entry point of `npm run bench`, which runs the overview unless benchmarks are named. Those print
 * tables, and write their rows and run metadata to `bench/results/NAME.json`.
 */
import { Command, Option } from 'commander';
import { LISTENERS } from '../src/config/config.js';
import { benchArenas } from './core/arenas.js';
import { benchScale } from './core/scale/main.js';
import { ORLOP, type PeerFlags, withPeerOptions } from './lib/binaries.js';
import { type Defer, withCleanup } from './lib/cleanup.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  positiveNumber,
  runBench,
  startRun,
} from './lib/commandLine.js';
import { type Row, rowsJson, writeReport } from './lib/report.js';
import type { Settings } from './lib/settings.js';
import { benchPortable, benchResp, benchValues } from './server/againstRedis.js';
import { benchLoad, type Target, withTargets } from './server/loadTest.js';
import { benchPeers } from './server/peers.js';

/** A benchmark has one of these. */
interface Bench {
  readonly run?: (settings: Settings) => Row[] | Promise<Row[]>;
  /** These run last, and share one node. */
  readonly runOnNode?: (node: Target, settings: Settings) => Promise<Row[]>;
  /** Starts a program with flags and reports of its own, which therefore runs alone. */
  readonly program?: () => Promise<unknown>;
}

/** Those that need development dependencies are imported on use. */
const BENCHES: Readonly<Record<string, Bench>> = {
  micro: { run: async (s) => (await import('./core/micro/main.js')).benchMicro(s) },
  scale: { run: benchScale },
  arenas: { run: benchArenas },
  embedded: { run: async (s) => (await import('./embedded/main.js')).benchEmbedded(s) },
  load: { runOnNode: benchLoad },
  http: { runOnNode: async (node, s) => (await import('./server/http.js')).benchHttp(node, s) },
  peers: { run: benchPeers },
  portable: { run: benchPortable },
  values: { run: benchValues },
  resp: { run: benchResp },
  threads: { run: async (s) => (await import('./server/threads.js')).benchThreads(s) },
  forwarding: { run: async (s) => (await import('./cluster/forwarding.js')).benchForwarding(s) },
  'plain-client': {
    run: async (s) => (await import('./cluster/plainClient.js')).benchPlainClient(s),
  },
  host: { run: async (s) => (await import('./cluster/host.js')).benchHost(s) },
  everyday: { run: async (s) => (await import('./cluster/everyday.js')).benchEveryday(s) },
  'redis-cluster': {
    run: async (s) => (await import('./cluster/redisCluster.js')).benchRedisCluster(s),
  },
  wait: { run: async (s) => (await import('./cluster/wait.js')).benchWait(s) },
  jobs: { run: async (s) => (await import('./cluster/jobs.js')).benchJobs(s) },
  'large-jobs': { run: async (s) => (await import('./cluster/largeJobs.js')).benchLargeJobs(s) },
  container: { run: async (s) => (await import('./cluster/container.js')).benchContainer(s) },
  client: { run: async (s) => (await import('./server/client.js')).benchClient(s) },
  compression: { run: async (s) => (await import('./server/clientCosts.js')).benchCompression(s) },
  tracing: { run: async (s) => (await import('./server/clientCosts.js')).benchTracing(s) },
  'client-size': { run: async (s) => (await import('./server/clientCosts.js')).benchClientSize(s) },
  tls: { run: async (s) => (await import('./server/tls.js')).benchTls(s) },
  roles: { run: async (s) => (await import('./server/roles.js')).benchRoles(s) },
  console: { run: async (s) => (await import('./server/console.js')).benchConsole(s) },
  rpc: { run: async (s) => (await import('./server/rpc.js')).benchRpc(s) },
  startup: { run: async (s) => (await import('./server/startup.js')).benchStartup(s) },
  import: { run: async (s) => (await import('./server/import.js')).benchImport(s) },
  collections: { run: async (s) => (await import('./server/collections.js')).benchCollections(s) },
  charges: { run: async (s) => (await import('./core/charges.js')).benchCharges(s) },
  neighbour: { run: async (s) => (await import('./server/neighbour.js')).benchNeighbour(s) },
  'near-cache': { run: async (s) => (await import('./server/nearCache.js')).benchNearCache(s) },
  overview: { program: () => import('./overview.js') },
  commands: { program: () => import('./commands/main.js') },
  features: { program: () => import('./features/main.js') },
  memory: { program: () => import('./memory/main.js') },
  trace: { program: () => import('./trace/main.js') },
  curve: { program: () => import('./trace/curve/main.js') },
  log: { program: () => import('./persistence/log/main.js') },
  tier: { program: () => import('./persistence/tier/main.js') },
  cluster: { program: () => import('./cluster/main.js') },
  failover: { program: () => import('./cluster/failover/main.js') },
  tables: { program: () => import('./tables/main.js') },
};
const PROGRAMS = Object.keys(BENCHES).filter((name) => BENCHES[name]?.program);
const NAMES = Object.keys(BENCHES).filter((name) => !PROGRAMS.includes(name));
const SUITE = ['micro', 'scale', 'load', 'http'];

interface Flags extends PeerFlags {
  readonly baseline: readonly string[];
  readonly json: boolean;
  readonly keys: number;
  readonly threads: number;
  readonly node?: string;
  readonly listener: string;
  readonly scaleThreads: number;
  readonly arenas: number;
  readonly connections: number;
  readonly rounds: number;
  readonly seconds: number;
}

function commandLine(): Command {
  return new Command('bench')
    .description('Benchmarks Orlop on this machine and compares it with other servers.')
    .argument(
      '<benches...>',
      `any of ${NAMES.join(', ')}; or suite, for ${SUITE.join(', ')}`,
      oneOf('benches', [...NAMES, 'suite']),
    )
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--keys <number>', 'number of keys', positiveInteger, 1_000_000)
    .option('--threads <number>', 'I/O threads of each server under load', positiveInteger, 1)
    .option('--node <path>', 'Node.js binary for Orlop under load (default: this one)')
    .addOption(
      new Option('--listener <kind>', 'listener of Orlop under load')
        .choices(LISTENERS)
        .default('auto'),
    )
    .option(
      '--scale-threads <number>',
      'maximum threads in the scale benchmark',
      positiveInteger,
      2,
    )
    .option('--arenas <number>', 'maximum arenas in the arenas benchmark', positiveInteger, 3)
    .option('--connections <number>', 'client connections', positiveInteger, 50)
    .option('--rounds <number>', 'rounds; the median is reported', positiveInteger, 3)
    .option('--seconds <number>', 'measured time per round and scenario', positiveNumber, 3)
    .option(
      '--only <regex>',
      'run only the workloads with such names, in the benchmarks that have several',
      (text) => new RegExp(text),
    )
    .option(
      '--baseline <dir>',
      'another built Orlop checkout to compare with; repeatable',
      (directory: string, previous: string[]) => [...previous, directory],
      [],
    )
    .addHelpText(
      'after',
      `
These must be named first, and have their own flags and --help:
  ${PROGRAMS.join(', ')}

Examples:
  npm run bench                         the overview (about a minute)
  npm run bench -- suite                micro, scale, load and http (about four minutes)
  npm run bench -- scale --rounds 5     only the thread scaling benchmark
  npm run bench -- embedded --rounds 5  the in-process cache; also takes --baseline DIR
  npm run bench -- peers                compare with Redis, Valkey and memcached
  npm run bench -- peers --baseline DIR also compare with the Orlop build in DIR
  npm run bench -- portable --node BIN  the portable listener on that Node, against Redis
  npm run bench -- values               4 KiB and 64 KiB values, against Redis
  npm run bench -- resp                 the Redis port, against Redis
  npm run bench -- commands             every Redis data command, against Redis
  npm run bench -- forwarding           one address of three nodes, against twemproxy
  npm run bench -- plain-client         the same, against a Redis primary with two replicas
  npm run bench -- tls --rounds 5       the CPU cost of TLS, against its cost in Redis
  npm run bench -- load --json >rows.json`,
    );
}

function settingsOf(flags: Flags, defer: Defer): Settings {
  return {
    ...flags,
    measuredMs: flags.seconds * 1000,
    print: createPrinter(flags.json),
    defer,
  };
}

async function runAll(names: readonly string[], settings: Settings): Promise<Row[]> {
  const benches = names.map((name) => ({ name, ...BENCHES[name] }));
  const { about, seconds } = startRun(settings.print);
  const all: Row[] = [];
  const report = async (
    name: string,
    run: (own: Settings) => Row[] | Promise<Row[]>,
  ): Promise<void> => {
    settings.print(`\n${name}`);
    const rows = await withCleanup(async (defer) => run({ ...settings, defer }));
    writeReport(name, rows, about);
    settings.print(`wrote ${rows.length} rows to bench/results/${name}.json after ${seconds()} s`);
    all.push(...rows);
  };
  for (const { name, run } of benches) if (run) await report(name, run);
  if (!benches.some(({ runOnNode }) => runOnNode)) return all;
  return withTargets([ORLOP], settings, async ([node]) => {
    for (const { name, runOnNode } of benches)
      if (runOnNode) await report(name, (own) => runOnNode(node as Target, own));
    return all;
  });
}

async function main(): Promise<void> {
  const { program } = BENCHES[process.argv[2] ?? 'overview'] ?? {};
  if (program !== undefined) {
    // The program parses the other arguments when it is imported.
    process.argv.splice(2, 1);
    await program();
    return;
  }
  const command = withPeerOptions(commandLine()).parse();
  const flags = command.opts<Flags>();
  const names = command.args.flatMap((name) => (name === 'suite' ? SUITE : name));
  const rows = await withCleanup((defer) => runAll(names, settingsOf(flags, defer)));
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench('bench', main);
