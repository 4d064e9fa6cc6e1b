/** `orlop import`: copies the keys of a running Redis, with their TTLs. */
import type { Command } from 'commander';
import { InputError } from '../../base/errors.js';
import { parseSize } from '../../base/sizes.js';
import { readFile } from '../../config/readFile.js';
import { addConnectionFlags, type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
import { print, type Shell, warn } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { escapeControls } from '../formatValue.js';
import { isLoss, KeyCopier } from '../import/keyCopier.js';
import { createProgressBar } from '../import/progressBar.js';
import { parseSourceUrl, RedisSource, type SourceOptions } from '../import/redisSource.js';
import { summaryText } from '../import/summary.js';
import { RawClient } from '../rawClient.js';

interface ImportFlags extends ConnectionFlags {
  readonly match: string;
  readonly replace?: boolean;
  readonly maxSize: string;
  readonly sourceTlsCa?: string;
  readonly listSkipped?: boolean;
}

const EXAMPLES = `
Examples:
  orlop import redis://redis.internal:6379
  orlop import redis://redis.internal/2 --match 'session:*' --url cache-1:7700
  REDISCLI_AUTH=secret orlop import rediss://reader@redis.internal:6380

Strings, hashes, lists, sets and sorted sets are copied with their TTLs. If the source is a node of
a Redis Cluster, all masters are read. Redis is never written to. Keys that Orlop already has are
kept, so an interrupted import can be run again. The exit code is 1 if a key could not be copied.`;

/** Connects to the source, or to all masters of its cluster. The caller closes all of `opened`. */
async function openSources(options: SourceOptions, opened: RedisSource[]): Promise<RedisSource[]> {
  const open = async (url: URL): Promise<RedisSource> => {
    const source = await RedisSource.connect({ ...options, url });
    opened.push(source);
    return source;
  };
  const first = await open(options.url);
  const masters = await first.masters();
  if (masters === undefined) return [first];
  const sources: RedisSource[] = [];
  for (const url of masters) sources.push(await open(url));
  return sources;
}

async function copyWithProgress(
  sources: readonly RedisSource[],
  copier: KeyCopier,
  flags: ImportFlags,
  shell: Shell,
): Promise<void> {
  let total = 0;
  for (const source of sources) total += await source.size();
  const bar = createProgressBar(shell);
  if (!flags.listSkipped) bar.start(total, 0);
  try {
    for (const source of sources) {
      for await (const keys of source.scan(flags.match)) {
        await copier.copy(source, keys);
        bar.increment(keys.length);
      }
    }
  } finally {
    bar.stop();
  }
}

async function importKeys(address: string, flags: ImportFlags, shell: Shell): Promise<void> {
  const connection = resolveConnection(flags, shell);
  const url = parseSourceUrl(address);
  if (flags.sourceTlsCa !== undefined && url.protocol !== 'rediss:')
    throw new InputError('--source-tls-ca needs a rediss:// source; redis:// is not encrypted');
  const options: SourceOptions = {
    url,
    password: shell.environment.REDISCLI_AUTH || undefined,
    ca: flags.sourceTlsCa && readFile(flags.sourceTlsCa, '--source-tls-ca file'),
    timeoutMs: connection.timeoutMs,
  };
  const maxBytes = parseSize(flags.maxSize);
  const onSkip = (key: Buffer, reason: string): void => {
    if (flags.listSkipped) warn(shell, `skipped ${escapeControls(key.toString())}: ${reason}`);
  };
  const opened: RedisSource[] = [];
  const client = new RawClient(connection);
  try {
    await client.topology();
    const sources = await openSources(options, opened);
    const others = (await sources[0]?.otherDatabases()) ?? [];
    if (others.length > 0)
      warn(shell, `other databases have keys, which are not imported: ${others.join(', ')}`);
    const copier = new KeyCopier(client, { replace: flags.replace === true, maxBytes, onSkip });
    await copyWithProgress(sources, copier, flags, shell);
    print(shell, summaryText('imported', copier.imported, copier.skipped, flags.json));
    shell.exitCode = [...copier.skipped.keys()].some(isLoss) ? EXIT.negative : EXIT.ok;
  } finally {
    for (const source of opened) source.close();
    await client.close();
  }
}

export function define(command: Command, shell: Shell): void {
  addConnectionFlags(command)
    .description('Copies the keys of a running Redis or Valkey, with their TTLs.')
    .argument('<source>', 'redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS')
    .option('--match <glob>', 'copy only the keys that match', '*')
    .option('--replace', 'overwrite keys that Orlop already has')
    .option('--max-size <size>', 'do not read keys that take more memory in Redis', '64mb')
    .option('--source-tls-ca <file>', "PEM file with the authorities of Redis' certificate")
    .option('--list-skipped', 'name each skipped key on standard error')
    .addHelpText('after', EXAMPLES)
    .action((source: string, flags: ImportFlags) => importKeys(source, flags, shell));
}
