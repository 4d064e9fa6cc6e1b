/** `orlop import`: copies the keys of a running Redis, with their TTLs. */
import { Option } from 'commander';
import { InputError } from '../../base/errors.js';
import { DEFAULT_MAX_VALUE_BYTES } from '../../base/frameLimit.js';
import { formatSizeExactly, parseSize } from '../../base/sizes.js';
import { readPemFile } from '../../config/readFile.js';
import { MAX_PATTERN_BYTES } from '../../protocol/resp/glob.js';
import { addConnectionFlags, type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
import {
  append,
  type CliCommand,
  printResult,
  reportOmissions,
  type Shell,
  warn,
} from '../context.js';
import { countEvictions } from '../evictions.js';
import { EXIT } from '../exitCodes.js';
import { DatabaseMap } from '../import/databaseMap.js';
import { Follower } from '../import/follower.js';
import { isLoss, KeyCopier, tally } from '../import/keyCopier.js';
import { KeySynchronizer } from '../import/keySynchronizer.js';
import { createProgressBar } from '../import/progressBar.js';
import { parseSourceUrl } from '../import/redisSource.js';
import type { Comparison } from '../import/sampleComparison.js';
import { type Page, SourceScan } from '../import/sourceScan.js';
import { printSummary } from '../import/summary.js';
import { ItemReader } from '../itemReader.js';

/** The flags that `copyOptions` reads, also for an export. */
export interface CopyFlags extends ConnectionFlags {
  readonly match: string;
  readonly replace?: boolean;
  readonly maxSize: string;
  readonly listSkipped?: boolean;
  readonly follow?: boolean;
}

interface ImportFlags extends CopyFlags {
  readonly map?: readonly string[];
  readonly sourceTlsCa?: string;
  readonly check?: boolean;
  readonly maxValue?: string;
}

const EXAMPLES = `
Examples:
  orlop import redis://redis.internal:6379 --check
  orlop import redis://redis.internal:6379 --follow
  orlop import redis://redis.internal:6379 --map 20:3,21:none
  orlop import redis://redis.internal/2 --match 'session:*' --url cache-1:7700
  REDISCLI_AUTH=secret orlop import rediss://reader@redis.internal:6380

Strings, hashes, lists, sets, sorted sets and streams are copied with TTLs, from all databases or
the one in the URL. If the source is a node of a Redis Cluster, all masters are read. Redis is never
written to. Keys that Orlop already has are kept, so an interrupted import can be run again. The
exit code is 1 if a key may not have been copied, or if --check finds a problem.

With --follow, changed keys are copied or deleted until Ctrl-C or SIGTERM. Once it says "safe to
switch", stop the writers, press Ctrl-C, and if it exits with 0, start them on Orlop.`;

function skipReporter(shell: Shell<CopyFlags>): (key: Buffer, reason: string) => void {
  return (key, reason) => {
    // A changed name is looked up in every database, so most lookups find nothing.
    if (shell.flags.follow && !isLoss(reason)) return;
    if (shell.flags.listSkipped) warn(shell, `skipped ${key}: ${reason}`);
  };
}

async function withProgress<T>(
  scan: SourceScan,
  shell: Shell<ImportFlags>,
  read: (pages: AsyncIterable<Page>) => Promise<T>,
): Promise<T> {
  const databases = (await scan.databases()).filter(({ target }) => target !== 'none');
  const total = databases.reduce((sum, { keys }) => sum + keys, 0);
  const bar = createProgressBar(shell);
  async function* pages(): AsyncGenerator<Page> {
    for await (const page of scan.pages(shell.flags.match)) {
      yield page;
      bar.increment(page.keys.length);
    }
  }
  if (!shell.flags.listSkipped) bar.start(total, 0);
  try {
    return await read(pages());
  } finally {
    bar.stop();
  }
}

export function redisOptions(shell: Shell<CopyFlags>, side: string, address: string, ca?: string) {
  const url = parseSourceUrl(address, side);
  if (ca !== undefined && url.protocol !== 'rediss:')
    throw new InputError(`--${side}-tls-ca needs a rediss:// ${side}; redis:// is not encrypted`);
  return {
    url,
    password: shell.environment.REDISCLI_AUTH?.replace(/\r?\n$/, '') || undefined,
    ca: ca && readPemFile(ca, `--${side}-tls-ca file`),
    timeoutMs: resolveConnection(shell).timeoutMs,
  };
}

export function copyOptions(shell: Shell<CopyFlags>) {
  const { timeoutMs } = resolveConnection(shell);
  const { replace = false, maxSize } = shell.flags;
  return { replace, maxBytes: parseSize(maxSize), timeoutMs, onSkip: skipReporter(shell) };
}

async function copyKeys(scan: SourceScan, shell: Shell<ImportFlags>): Promise<void> {
  const options = copyOptions(shell);
  const client = new ItemReader(resolveConnection(shell));
  try {
    await client.ready();
    const [unplaced] = (await scan.databases()).filter(({ target }) => target === undefined);
    if (unplaced !== undefined) throw new InputError(scan.map.whyUnplaced(unplaced.database));
    const copier = new KeyCopier(client, options);
    const skipped = new Map<string, number>();
    const evicted = await countEvictions(shell, () =>
      withProgress(scan, shell, async (pages) => {
        for await (const page of pages)
          for (const reason of (await copier.copy(page)).values()) tally(skipped, reason);
      }),
    );
    printSummary(shell, { verb: 'imported', count: copier.imported, skipped, isLoss, evicted });
  } finally {
    await client.close();
  }
}

async function followKeys(scan: SourceScan, shell: Shell<ImportFlags>): Promise<void> {
  if (Buffer.byteLength(shell.flags.match) > MAX_PATTERN_BYTES)
    throw new InputError(`with --follow, --match must be at most ${MAX_PATTERN_BYTES} bytes`);
  const options = copyOptions(shell);
  const target = resolveConnection(shell);
  // Each read must see the previous write, and the copy must survive the loss of a node.
  const client = new ItemReader(target, 'quorum');
  const synchronizer = new KeySynchronizer(client, options);
  const stopper = new AbortController();
  const follower = new Follower(scan, synchronizer, {
    target,
    match: shell.flags.match,
    replace: options.replace,
    stop: stopper.signal,
    warn: (message) => warn(shell, message),
  });
  try {
    await client.ready();
    // A further signal is ignored, because npx forwards the one that the terminal has sent to both.
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stopper.abort());
    let sample: Comparison | undefined;
    const evicted = await countEvictions(shell, async () => {
      sample = await follower.run();
    });
    const { copier, skipped } = synchronizer;
    const omissions = sample ? [] : ['the import ended before Orlop had all changes'];
    const result = { count: copier.imported, skipped, isLoss, evicted, sample, omissions };
    printSummary(shell, { verb: 'imported', ...result });
  } finally {
    await client.close();
  }
}

async function checkKeys(scan: SourceScan, shell: Shell<ImportFlags>): Promise<void> {
  const options = {
    maxBytes: parseSize(shell.flags.maxSize),
    maxValueBytes: parseSize(shell.flags.maxValue ?? DEFAULT_MAX_VALUE_BYTES),
    onSkip: skipReporter(shell),
  };
  // It loads the server's command table.
  const { checkSource, reportText } = await import('../import/check.js');
  const report = await withProgress(scan, shell, (pages) => checkSource(scan, pages, options));
  printResult(shell, report, reportText(report));
  if (report.problems.length > 0) shell.setExitCode(EXIT.negative);
}

async function importKeys(shell: Shell<ImportFlags>, address: string): Promise<void> {
  const { flags } = shell;
  const options = redisOptions(shell, 'source', address, flags.sourceTlsCa);
  if (flags.maxValue !== undefined && !flags.check)
    throw new InputError('--max-value needs --check; an import uses the limit of the node');
  const map = new DatabaseMap(options.url, flags.map?.flatMap((it) => it.split(',')) ?? []);
  const scan = new SourceScan(options, map, (message) => warn(shell, message));
  try {
    const copy = flags.follow ? followKeys : copyKeys;
    await (flags.check ? checkKeys : copy)(scan, shell);
    if (!scan.isComplete) reportOmissions(shell, ['not all keys of Redis were read']);
  } finally {
    await scan.close();
  }
}

export function define(command: CliCommand): void {
  const check = new Option('--check', 'copy nothing, and report what would not work on Orlop');
  const maxValue = formatSizeExactly(DEFAULT_MAX_VALUE_BYTES);
  addConnectionFlags(command)
    .description('Copies the keys of a running Redis or Valkey, with their TTLs.')
    .argument('<source>', 'redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS')
    .addOption(check.conflicts(['replace', 'follow']))
    .option('--follow', 'keep copying changes until stopped, for a switch without downtime')
    .option('--match <glob>', 'copy only the keys that match', '*')
    .option('--map <from:to,...>', 'copy databases into others, or into "none"', append)
    .option('--replace', 'overwrite keys that Orlop already has; --follow also deletes them')
    .option('--max-size <size>', 'do not read keys that take more memory in Redis', '64mb')
    .option('--max-value <size>', `for --check, the nodes' --max-value; by default ${maxValue}`)
    .option('--source-tls-ca <file>', "PEM file with the authorities of Redis' certificate")
    .option('--list-skipped', 'name each skipped key on standard error')
    .addHelpText('after', EXAMPLES)
    .handle(importKeys);
}
