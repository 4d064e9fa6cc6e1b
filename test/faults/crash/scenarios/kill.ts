/**
 * Repeatedly kills a node at a random time under write load and restarts it from the same data
 * directory. No acknowledged write may be lost, whatever `--fsync` says.
 *
 *   start ─▶ check every key ─▶ write ──random time──▶ kill -9 ─▶ start …
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { seededRandom } from '../../../../src/base/random.js';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import { keyFlags } from '../../../e2e/support/keyFile.js';
import type { TestServer } from '../../../e2e/support/server.js';
import { pause, startNode, withFolder } from '../node.js';
import {
  checkPrefix,
  emptyResults,
  type KeyOracle,
  type Results,
  recordFailure,
  recordVerdict,
} from '../oracle.js';
import { readBack, startWriters, Writer } from '../writers.js';

export interface KillOptions {
  readonly fsync: FsyncPolicy;
  readonly cycles: number;
  readonly seed: number;
  readonly writers: number;
  /** The number of keys with requests in flight, per writer. */
  readonly depth: number;
  /** The maximum time from the first acknowledged write until the kill. */
  readonly maxMs: number;
  /** Encrypts the log and checks that its files contain no plaintext. */
  readonly encrypted?: boolean;
  /** Uses less memory than the data needs, so that values spill to the disk tier. */
  readonly tier?: boolean;
}

/** Less memory than the values of eight writers need. */
const TIER_FLAGS = ['--memory', '8mb', '--tier', 'ssd:64mb'];
const TIER_VALUE_BYTES = 30_000;
const VALUE_BYTES = 300;

/** Starts over with an empty data directory after this many cycles. */
const CYCLES_PER_FOLDER = 100;
/** Extra cycles allowed for memory to fill up and the disk tier to be read. */
const CYCLES_TO_FILL = 20;
/** Until then, each cycle writes for so much longer, which costs less than another restart. */
const FILL_MS = 1500;

export async function killAtRandom(options: KillOptions): Promise<Results> {
  const results = emptyResults();
  let remaining = options.cycles;
  for (let batch = 0; remaining > 0; batch++) {
    const cycles = Math.min(remaining, CYCLES_PER_FOLDER);
    remaining -= cycles;
    await withFolder((folder) => runCycles(folder, { ...options, cycles }, batch, results));
  }
  return results;
}

async function runCycles(
  folder: string,
  options: KillOptions,
  batch: number,
  results: Results,
): Promise<void> {
  const { fsync, depth, cycles, maxMs } = options;
  const seed = options.seed + batch;
  const random = seededRandom(seed);
  const mayEvict = options.tier === true;
  const valueBytes = mayEvict ? TIER_VALUE_BYTES : VALUE_BYTES;
  const writers = Array.from({ length: options.writers }, (_, n) => {
    return new Writer(n, { seed, depth, valueBytes, mayEvict, results });
  });
  const keys = writers.flatMap((writer) => writer.keys);
  const flags = [
    ...(options.encrypted ? keyFlags(folder) : []),
    ...(options.tier ? TIER_FLAGS : []),
  ];
  let crashMs = 0;
  let tierHits = 0;
  let last = cycles;
  for (let cycle = 0; cycle <= last; cycle++) {
    const server = await startNode({ folder: join(folder, 'log'), fsync, flags });
    const loss = { crashMs, allowedMs: 0, mayEvict };
    await checkKeys(server, keys, results, loss);
    if (options.tier) tierHits += await fetchTierHits(server);
    const lacksTier = options.tier === true && tierHits === 0;
    if (cycle === last && lacksTier && last < cycles + CYCLES_TO_FILL) last++;
    const lifeMs = random.below(maxMs) + (lacksTier ? FILL_MS : 0);
    if (cycle === last) await server.stop();
    else crashMs = await killWhileWriting(server, writers, results, lifeMs);
  }
  if (options.tier && tierHits === 0)
    recordFailure(results, 'no value was read from the disk tier');
  if (options.encrypted) checkNoPlaintext(join(folder, 'log'), results);
}

/** Searches the log files for text that occurs in the keys and values. */
function checkNoPlaintext(folder: string, results: Results): void {
  for (const name of readdirSync(folder)) {
    const bytes = readFileSync(join(folder, name));
    for (const text of ['key 0 ', 'xxxxxxxx']) {
      if (bytes.includes(text)) recordFailure(results, `${name} contains plaintext`);
    }
  }
}

async function fetchTierHits(server: TestServer): Promise<number> {
  const stats = await (await fetch(`${server.httpUrl}/v1/stats`)).json();
  return (stats as { readonly tier: { readonly hits: number } }).tier.hits;
}

/** The data that a crash was allowed to lose. */
export interface AllowedLoss {
  /** From `performance.now`. */
  readonly crashMs: number;
  /** Writes acknowledged at most this long before the crash may be lost. */
  readonly allowedMs: number;
  /** Keys may be absent because they were evicted. */
  readonly mayEvict?: boolean;
}

export const noLoss = (): AllowedLoss => ({ crashMs: performance.now(), allowedMs: 0 });

/** Reads every key and checks it against its oracle. */
export async function checkKeys(
  server: TestServer,
  keys: readonly KeyOracle[],
  results: Results,
  { crashMs, allowedMs, mayEvict = false }: AllowedLoss,
): Promise<void> {
  const states = await readBack(server.url, keys);
  const verdicts = keys.map((oracle, n) => {
    const verdict = oracle.check(states[n], mayEvict);
    recordVerdict(results, oracle.key, verdict, crashMs, allowedMs);
    return { ...verdict, key: oracle.key };
  });
  checkPrefix(results, verdicts);
  results.checks++;
}

/** Runs the writers until the node is killed. Returns the time of the kill. */
async function killWhileWriting(
  server: TestServer,
  writers: readonly Writer[],
  results: Results,
  lifeMs: number,
): Promise<number> {
  const { ended } = await startWriters(writers, server.url, results);
  await pause(lifeMs);
  const crashMs = performance.now();
  const { signal } = await server.stop('SIGKILL');
  if (signal === 'SIGKILL') results.faultsFired++;
  await ended;
  return crashMs;
}
