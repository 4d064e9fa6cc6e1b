/** `orlop warm`: fills a cluster from another one or from a backup, without overwriting. */

import { systemClock } from '../../base/clock.js';
import { DATABASE_NUMBERS } from '../../base/databases.js';
import { InputError } from '../../base/errors.js';
import { systemTimers } from '../../base/timers.js';
import { isS3Url } from '../../config/backupLocation.js';
import { isFile } from '../backup/readBackup.js';
import {
  addConnectionFlags,
  addDatabaseFlag,
  type ConnectionFlags,
  resolveConnection,
} from '../connectionFlags.js';
import type { CliCommand, Shell } from '../context.js';
import { countEvictions } from '../evictions.js';
import { createProgressBar } from '../import/progressBar.js';
import { printSummary } from '../import/summary.js';
import { parseCount } from '../numbers.js';
import { RawClient } from '../rawClient.js';
import { strongKeysLeft } from '../strongKeysLeft.js';
import { unreadableKeys } from '../unreadableKeys.js';
import { backupSource, bulkSource, clusterSource, type Source } from '../warm/sources.js';
import { isLoss, Warmer } from '../warm/warmer.js';
import { loadDataKeys } from './backup.js';

interface WarmFlags extends ConnectionFlags {
  readonly from: string;
  readonly prefix?: string;
  readonly rate?: string;
  readonly skipStrong?: boolean;
  readonly fromTokenFile?: string;
  readonly fromTlsCa?: string;
  readonly fromTlsCert?: string;
  readonly fromTlsKey?: string;
  readonly dataKeyFile?: string;
}

const EXAMPLES = `
Examples:
  orlop warm --from orlop://old-cache:7700 --url new-cache:7700
  orlop warm --from cache.orlop.gz --prefix product: --rate 5000

Keys that the target has are kept, so an interrupted run can be repeated. A key or tag that was
deleted only on the target comes back, so run this before the target gets traffic. The exit code is
1 if a key could not be copied, or if the target may have evicted keys. Strong keys are never
copied; for 0, leave them out with --skip-strong, --database or --prefix.`;

const MAX_RATE = 100_000_000;
const STRONG_NOTE = 'strong keys are not copied (use "orlop restore", or add --skip-strong)';

async function openSource(shell: Shell<WarmFlags>): Promise<Source> {
  const { flags } = shell;
  const { from, prefix = '', fromTokenFile, timeout } = flags;
  const databases = flags.database === undefined ? DATABASE_NUMBERS : [flags.database];
  // Strong keys belong to no database.
  const selectsStrong = flags.database === undefined && !flags.skipStrong;
  if (from.includes('://') && !isS3Url(from)) {
    const sourceFlags: ConnectionFlags = {
      url: from,
      timeout,
      tlsCa: flags.fromTlsCa,
      tlsCert: flags.fromTlsCert,
      tlsKey: flags.fromTlsKey,
      ...(fromTokenFile !== undefined && { authTokenFile: fromTokenFile }),
    };
    // The environment has the credentials of the target, which the source must not get.
    const sourceShell = { ...shell, flags: sourceFlags, environment: {} };
    const byKey = clusterSource(resolveConnection(sourceShell), prefix, databases);
    // A backup has all keys, and one that is read slowly keeps other backups from starting.
    const isBulk = prefix === '' && flags.database === undefined && flags.rate === undefined;
    const omissions = async () => [
      ...(await unreadableKeys(sourceShell, databases, prefix, '--prefix')),
      ...(selectsStrong ? await strongKeysLeft(sourceShell, { prefix }, STRONG_NOTE) : []),
    ];
    return { ...(isBulk ? bulkSource(sourceShell, byKey) : byKey), omissions };
  }
  if (!isS3Url(from) && !(await isFile(from).catch(() => false)))
    throw new InputError('--from must be a backup file, or a URL such as orlop://HOST:7700');
  const backup = { file: from, keys: loadDataKeys(flags), shell };
  const { strongKeys, ...source } = await backupSource(backup, prefix, databases);
  if (!selectsStrong || strongKeys === 0) return source;
  return { ...source, omissions: async () => [`${STRONG_NOTE}, and there are ${strongKeys}`] };
}

async function warm(shell: Shell<WarmFlags>): Promise<void> {
  const rate =
    shell.flags.rate === undefined ? Infinity : parseCount(shell.flags.rate, '--rate', MAX_RATE);
  const target = new RawClient(resolveConnection(shell));
  const bar = createProgressBar(shell);
  let done = 0;
  const onProgress = (items: number): void => {
    done += items;
    // The total lacks the keys of tags, and keys written since they were counted.
    bar.setTotal(Math.max(bar.getTotal(), done));
    bar.update(done);
  };
  const warmer = new Warmer({ target, clock: systemClock, timers: systemTimers, onProgress }, rate);
  let source: Source | undefined;
  let evicted: number | undefined;
  try {
    source = await openSource(shell);
    await target.ready();
    // Counting scans a cluster once more, which is not worth it if there is no bar to draw.
    if (shell.stderr.isTTY) bar.start(await source.count(), 0);
    evicted = await countEvictions(shell, async () => source?.read((items) => warmer.copy(items)));
  } finally {
    bar.stop();
    await Promise.all([source?.close(), target.close()]);
  }
  const { copied: count, skipped } = warmer;
  const omissions = (await source.omissions?.()) ?? [];
  printSummary(shell, { verb: 'copied', count, skipped, isLoss, evicted, omissions });
}

export function define(command: CliCommand): void {
  addDatabaseFlag(addConnectionFlags(command), 'all')
    .description('Copies the keys that a cluster lacks from another cluster or from a backup.')
    .requiredOption('--from <source>', 'a backup file, s3://BUCKET/KEY, or the URL of a node')
    .option('--prefix <prefix>', 'copy only the keys with this prefix, and their tags')
    .option('--rate <keys>', 'the most keys per second; by default there is no limit')
    .option('--skip-strong', 'accept that strong keys are left out')
    .option('--from-token-file <file>', 'file containing the auth token of the source')
    .option('--from-tls-ca <file>', "PEM file with the source's authorities")
    .option('--from-tls-cert <file>', 'PEM file with a client certificate for the source')
    .option('--from-tls-key <file>', 'PEM file with its private key')
    .option('--data-key-file <file>', 'key file of an encrypted backup')
    .addHelpText('after', EXAMPLES)
    .handle(warm);
}
