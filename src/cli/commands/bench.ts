/** `orlop bench`: loads a running node or cluster, and reports throughput and latency. */
import { accessSync, constants, mkdirSync, mkdtempSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../base/clock.js';
import { DAY_MS, formatDuration, parseDurationWithUnit } from '../../base/durations.js';
import { InputError, messageOf } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { MIB, parseSize } from '../../base/sizes.js';
import { VERSION } from '../../base/version.js';
import { parseAddress } from '../../client/connection/address.js';
import type { Load } from '../bench/generator.js';
import { describeData, runLoad, storeKeys } from '../bench/load.js';
import { Progress } from '../bench/progress.js';
import { writeReport } from '../bench/report.js';
import { errorCount, plural, type Result } from '../bench/result.js';
import {
  addConnectionFlags,
  addDatabaseFlag,
  type ConnectionFlags,
  levelOption,
  resolveConnection,
} from '../connectionFlags.js';
import { type CliCommand, printResult, type Shell } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { withScheme } from '../nodeAddress.js';
import { parseCount } from '../numbers.js';
import { onShutdownSignal } from '../shutdown.js';
import { withClient } from '../withClient.js';

interface BenchFlags extends ConnectionFlags {
  readonly connections: string;
  readonly depth: string;
  readonly rate?: string;
  readonly valueSize: string;
  readonly writes: string;
  readonly duration: string;
  readonly threads?: string;
  readonly keys?: string;
  readonly prefix: string;
  readonly out?: string;
}

const EXAMPLES = `
Examples:
  orlop bench --url cache-1:7700                 the highest throughput
  orlop bench --rate 20000 --duration 1m         the latency at a fixed rate
  orlop bench --value-size 4kb --writes 50 --level quorum
  orlop bench --url wss://cache-1:7700 --tls-ca ca.pem --auth-token-file shop.key --prefix shop:

It writes only keys under --prefix and a random id. Their TTL is the duration, plus a minute,
plus a second for every 1,000 keys.
Ctrl-C ends the run early, and still reports. The exit code is 4 if a request failed.`;

const WARM_UP_MS = 1000;
/** The default number of keys takes so little memory that it evicts few of an application's. */
const DEFAULT_DATA_BYTES = 16 * MIB;
const DEFAULT_KEYS = 100_000;
/** Keys outlive the run by this, plus a millisecond for each, since storing them takes time. */
const TTL_MARGIN_MS = 60_000;
const MAX_IN_FLIGHT = 1_000_000;

function parseShare(text: string): number {
  const percent = Number(/^(\d+(\.\d+)?)%?$/.exec(text)?.[1]);
  if (percent <= 100) return percent / 100;
  throw new InputError(`--writes must be a percentage from 0 to 100, got "${text}"`);
}

function parseLoad(shell: Shell<BenchFlags>): Load {
  const { flags } = shell;
  const { urls, token, tls, timeoutMs } = resolveConnection(shell);
  const { database, level } = flags;
  const connections = parseCount(flags.connections, '--connections', 10_000);
  const valueBytes = parseSize(flags.valueSize);
  if (valueBytes < 1 || valueBytes > 32 * MIB)
    throw new InputError('--value-size must be 1b to 32mb');
  const durationMs = parseDurationWithUnit(flags.duration);
  if (durationMs < 1 || durationMs > DAY_MS) throw new InputError('--duration must be 1ms to 1d');
  const defaultKeys = Math.min(DEFAULT_KEYS, Math.ceil(DEFAULT_DATA_BYTES / valueBytes));
  const keys = parseCount(flags.keys ?? `${defaultKeys}`, '--keys', 1_000_000_000);
  const defaultThreads = Math.min(connections, Math.ceil(availableParallelism() / 2));
  const runId = Buffer.from(systemRandom.bytes(4)).toString('hex');
  return {
    urls: urls.map(withScheme),
    clientOptions: { token, tls, timeoutMs, database, level, name: 'orlop-bench' },
    threads: parseCount(flags.threads ?? `${defaultThreads}`, '--threads', connections),
    connections,
    depth: parseCount(flags.depth, '--depth', Math.floor(MAX_IN_FLIGHT / connections)),
    rate: flags.rate === undefined ? undefined : parseCount(flags.rate, '--rate', 100_000_000),
    prefix: `${flags.prefix}${runId}:`,
    keys,
    valueBytes,
    writeShare: parseShare(flags.writes),
    ttlMs: durationMs + TTL_MARGIN_MS + keys,
    warmUpMs: Math.min(WARM_UP_MS, durationMs),
    durationMs,
  };
}

async function measure(shell: Shell<BenchFlags>, load: Load, signal: AbortSignal): Promise<Result> {
  const { warmUpMs, durationMs } = load;
  // With --json, standard error has nothing but a failure.
  const progress = shell.flags.json
    ? undefined
    : new Progress(shell.stderr, 2 * warmUpMs + durationMs);
  try {
    progress?.step(`storing ${plural(load.keys, 'key')}`, warmUpMs);
    await withClient(shell, (client) => storeKeys(client, load, signal));
    progress?.step('warming up', warmUpMs);
    const name = load.rate === undefined ? 'full load' : 'fixed rate';
    return await runLoad(name, load, signal, () =>
      progress?.step(`measuring for ${formatDuration(durationMs)}`, durationMs),
    );
  } finally {
    progress?.stop();
  }
}

/** A directory that cannot be written must not cost the results of a long run. */
function prepareDirectory(path: string): void {
  try {
    mkdirSync(path, { recursive: true });
    accessSync(path, constants.W_OK);
  } catch (error) {
    throw new InputError(`cannot write to the --out directory: ${messageOf(error)}`);
  }
}

async function bench(shell: Shell<BenchFlags>): Promise<void> {
  const load = parseLoad(shell);
  const { out } = shell.flags;
  if (out !== undefined) prepareDirectory(out);
  const startedAt = new Date(systemClock.nowMs()).toUTCString();
  const stop = new AbortController();
  const unlisten = onShutdownSignal(() => stop.abort());
  try {
    const result = await measure(shell, load, stop.signal);
    // An address may contain a token.
    const nodes = load.urls.map((url) => parseAddress(url).url).join(', ');
    const about = [
      `orlop bench ${VERSION} against ${nodes}, ${startedAt}`,
      `${describeData(load)}, under ${load.prefix}`,
      result.description + (stop.signal.aborted ? ' (interrupted)' : ''),
    ];
    const directory = out ?? mkdtempSync(join(tmpdir(), 'orlop-bench-'));
    const { json, text } = writeReport({ about, results: [result] }, directory);
    printResult(shell, json, text);
    if (errorCount(result) > 0) shell.setExitCode(EXIT.server);
  } finally {
    unlisten();
  }
}

export function define(command: CliCommand): void {
  command
    .description('Loads a running node or cluster with GETs and SETs, and reports their latency.')
    .option('--duration <time>', 'how long to measure, after a warm-up', '10s')
    .option('--rate <requests>', 'requests per second in all; by default as many as possible')
    .option('--connections <count>', 'connections to each node', '8')
    .option('--depth <count>', 'the most requests in flight per connection', '32')
    .option('--value-size <size>', 'the size of a value', '100b')
    .option('--writes <percent>', 'the share of requests that are SETs', '10')
    .option('--keys <count>', 'by default 100000, or fewer if their values exceed 16mb')
    .option('--prefix <prefix>', 'the start of every key', 'orlop-bench:')
    .option('--threads <count>', 'threads that send requests; by default half of the cores')
    .option('--out <directory>', 'where to write the report; by default a temporary directory')
    .addOption(levelOption("the cluster's level"));
  addConnectionFlags(addDatabaseFlag(command)).addHelpText('after', EXAMPLES).handle(bench);
}
