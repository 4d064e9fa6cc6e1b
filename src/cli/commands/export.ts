/** `orlop export`: copies the keys to a running Redis, with their TTLs. */
import { DATABASE_NUMBERS, isDatabase } from '../../base/databases.js';
import { InputError } from '../../base/errors.js';
import { sumOf } from '../../base/sum.js';
import { ForbiddenError } from '../../protocol/errors.js';
import { literalPrefixOf, MAX_PATTERN_BYTES } from '../../protocol/resp/glob.js';
import {
  addConnectionFlags,
  addDatabaseFlag,
  levelOption,
  resolveConnection,
} from '../connectionFlags.js';
import { type CliCommand, type Shell, warn } from '../context.js';
import { isExportOf, isLoss, KeyExporter } from '../export/keyExporter.js';
import { DatabaseMap } from '../import/databaseMap.js';
import { KeyCopier } from '../import/keyCopier.js';
import { createProgressBar } from '../import/progressBar.js';
import { matchingNames, SampleComparison } from '../import/sampleComparison.js';
import { SourceScan } from '../import/sourceScan.js';
import { printSummary } from '../import/summary.js';
import { ItemReader } from '../itemReader.js';
import { strongKeysLeft } from '../strongKeysLeft.js';
import { unreadableKeys } from '../unreadableKeys.js';
import { type CopyFlags, copyOptions, redisOptions } from './import.js';

interface ExportFlags extends CopyFlags {
  readonly targetTlsCa?: string;
}

/** A database of Orlop, and the one of Redis that receives its keys. */
interface Route {
  readonly from: number;
  readonly to: number;
}

const EXAMPLES = `
Examples:
  orlop export redis://redis.internal:6379
  orlop export redis://redis.internal/20 --database 3 --match 'session:*'
  REDISCLI_AUTH=secret orlop export rediss://writer@redis.internal:6380

Stop the writers first. Strings, hashes, lists, sets, sorted sets and streams are copied with TTLs,
from all databases or the one in the URL. Keys that Redis already has are kept, so an interrupted
export can be run again. The exit code is 1 if a key was not copied, if Redis has evicted keys, or
if a sample of both sides differs at the end. Strong keys, and keys that the user may not read, are
never copied; for 0, leave them out with --database or --match.`;

/** Redis is silent while it runs the transaction of a large collection. */
const MIN_REDIS_TIMEOUT_MS = 60_000;

function routesOf({ pathname }: URL, database: number | undefined): Route[] {
  const to = pathname.length > 1 ? Number(pathname.slice(1)) : database;
  if (to === undefined) return DATABASE_NUMBERS.map((from) => ({ from, to: from }));
  if (isDatabase(database ?? to)) return [{ from: database ?? to, to }];
  throw new InputError(`Orlop has no database ${to}; name the one to copy with --database`);
}

/** Fails before any write if Redis cannot take the route's keys. */
async function countKeys(shell: Shell<ExportFlags>, redis: SourceScan, { from, to }: Route) {
  const pattern = Buffer.from(shell.flags.match);
  let keys = 0;
  for await (const names of matchingNames(resolveConnection(shell), from, pattern)) {
    if (keys === 0)
      for await (const page of redis.pagesOfNames(names, to, from))
        await page.source.checkTransactions();
    keys += names.length;
    // Counting is not worth a scan if there is no bar to draw.
    if (!shell.stderr.isTTY) break;
  }
  return keys;
}

/** Keeps the routes that have keys. Throws `ForbiddenError` if the user may list none of them. */
async function plan(shell: Shell<ExportFlags>, redis: SourceScan, routes: readonly Route[]) {
  const used: (Route & { readonly keys: number })[] = [];
  let forbidden = 0;
  for (const route of routes) {
    try {
      const keys = await countKeys(shell, redis, route);
      if (keys > 0) used.push({ ...route, keys });
    } catch (error) {
      if (!(error instanceof ForbiddenError) || ++forbidden === routes.length) throw error;
    }
  }
  return used;
}

/** The keys that the flags select, and that the export has not even seen. */
async function unseenKeys(shell: Shell<ExportFlags>, selected: Route[]) {
  const databases = selected.map(({ from }) => from);
  const prefix = literalPrefixOf(Buffer.from(shell.flags.match));
  const omissions = await unreadableKeys(shell, databases, prefix, '--match');
  // Strong keys belong to no database.
  if (selected.length === 1) return omissions;
  const { match } = shell.flags;
  return [
    ...omissions,
    ...(await strongKeysLeft(shell, { match }, 'strong keys are not exported')),
  ];
}

async function evictionsOf(redis: SourceScan): Promise<number> {
  const counts = await Promise.all((await redis.servers()).map((server) => server.evictions()));
  return sumOf(counts, (count) => count);
}

async function exportKeys(shell: Shell<ExportFlags>, address: string): Promise<void> {
  const { flags } = shell;
  const pattern = Buffer.from(flags.match);
  if (pattern.length > MAX_PATTERN_BYTES)
    throw new InputError(`--match must be at most ${MAX_PATTERN_BYTES} bytes`);
  const options = { ...copyOptions(shell), isSameValue: isExportOf };
  const target = redisOptions(shell, 'target', address, flags.targetTlsCa);
  const selected = routesOf(target.url, flags.database);
  const timeoutMs = Math.max(target.timeoutMs, MIN_REDIS_TIMEOUT_MS);
  const report = (message: string): void => warn(shell, message);
  const redis = new SourceScan({ ...target, timeoutMs }, new DatabaseMap(target.url, []), report);
  const connection = resolveConnection(shell);
  // A single replica may lack the last writes.
  const orlop = new ItemReader(connection, flags.level ?? 'quorum');
  const exporter = new KeyExporter(orlop, options);
  const bar = createProgressBar(shell);
  try {
    await orlop.ready();
    const evictedBefore = await evictionsOf(redis);
    const routes = await plan(shell, redis, selected);
    const total = sumOf(routes, ({ keys }) => keys);
    if (!flags.listSkipped) bar.start(total, 0);
    for (const { from, to } of routes) {
      for await (const names of matchingNames(connection, from, pattern)) {
        for await (const page of redis.pagesOfNames(names, to, from)) await exporter.copy(page);
        bar.increment(names.length);
        await redis.ping();
      }
    }
    bar.stop();
    const comparison = new SampleComparison(redis, new KeyCopier(orlop, options), report);
    for (const { from, to } of routes) await comparison.sample(connection, pattern, to, from);
    const growth = (await evictionsOf(redis)) - evictedBefore;
    const evicted = Number.isNaN(growth) ? undefined : Math.max(0, growth);
    const omissions = await unseenKeys(shell, selected);
    const { exported: count, skipped } = exporter;
    const result = { count, skipped, isLoss, evicted, sample: comparison.result, omissions };
    printSummary(shell, { verb: 'exported', ...result });
  } finally {
    bar.stop();
    await Promise.all([redis.close(), orlop.close()]);
  }
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command), 'all')
    .description('Copies the keys to a running Redis or Valkey, with their TTLs.')
    .argument('<target>', 'redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS')
    .option('--match <glob>', 'copy only the keys that match', '*')
    .option('--replace', 'overwrite keys that Redis already has')
    .addOption(levelOption('quorum'))
    .option('--max-size <size>', 'skip keys that take more memory in Orlop', '512mb')
    .option('--target-tls-ca <file>', "PEM file with the authorities of Redis' certificate")
    .option('--list-skipped', 'name each skipped key on standard error')
    .addHelpText('after', EXAMPLES)
    .handle(exportKeys);
}
