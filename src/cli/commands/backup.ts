/** `orlop backup`: streams a backup from a node, verifies it, and writes it to a file or to S3. */
import { createWriteStream, existsSync } from 'node:fs';
import { realpath, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pipeline as joined, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { Option } from 'commander';
import { InputError } from '../../base/errors.js';
import { formatSize } from '../../base/sizes.js';
import { readKeyFile } from '../../config/keys.js';
import { BackupReader } from '../../persistence/backup/backupReader.js';
import { writeAtomically } from '../../persistence/backup/folderStorage.js';
import { DataKeys, NO_KEYS } from '../../persistence/disk/encryption.js';
import { startInMemoryBackup } from '../backup/inMemoryBackup.js';
import { requestBackup } from '../backup/requestBackup.js';
import { s3ObjectOf } from '../backup/s3Object.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import { type CliCommand, print, type Shell, warn } from '../context.js';
import { counted, jsonText } from '../formatValue.js';
import type { Chunks } from '../nodeHttp.js';

interface BackupFlags extends ConnectionFlags {
  readonly node?: boolean;
  readonly gzip?: boolean;
  readonly incomplete?: boolean;
  readonly plain?: boolean;
  readonly dataKeyFile?: string;
}

/** The keys in `--data-key-file`, or `NO_KEYS`. */
export function loadDataKeys({ dataKeyFile }: { readonly dataKeyFile?: string }): DataKeys {
  return dataKeyFile === undefined ? NO_KEYS : new DataKeys(readKeyFile(dataKeyFile));
}

const EXAMPLES = `
Examples:
  orlop backup cache.orlop
  orlop backup cache.orlop.gz                 compressed, because of the .gz suffix
  orlop backup "$(date +%F).orlop" --url cache-1:7700
  orlop backup s3://backups/cache.orlop       with the credentials that the AWS tools would use
  orlop backup cache.orlop --data-key-file /etc/orlop/data-key
  orlop backup cache.orlop --plain            unencrypted, even if the data log is encrypted
  orlop backup cache.orlop --node             only the keys that this node holds
  orlop backup - | orlop restore - --url cache-2:7700

A durable database is saved as of one moment; if it is sharded, each slot is. Its keys that change
meanwhile are copied and counted again. Any other item is captured at some time while the command
runs. The backup includes the writes acknowledged at level quorum before it started.

The file appears only once it is complete and verified, and only its owner can read it; output to a
pipe is streamed. If the node's data log is encrypted, the backup is encrypted with the same key.

The node must reach a majority of the owners of every key, or the backup fails.

Every backup includes a snapshot of each shard of the strong keyspace. It fails if a shard has no
leader; --incomplete leaves out such shards, with a warning.`;

type Totals = Record<'items' | 'bytes', number>;

/** Verifies a backup as it streams through, without decrypting it. */
async function* verify(chunks: Chunks, totals: Totals): Chunks {
  const reader = new BackupReader(Number.POSITIVE_INFINITY, () => undefined, 'verify-only');
  for await (const chunk of chunks) {
    reader.push(chunk);
    yield chunk;
  }
  reader.finish();
  totals.items = reader.items;
}

/** Verifies a plaintext backup as it streams through and encrypts it with `keys`. */
async function* reencrypt(chunks: Chunks, keys: DataKeys, totals: Totals): Chunks {
  const output: Uint8Array[] = [];
  const writer = startInMemoryBackup(output, keys);
  const reader = new BackupReader(Number.POSITIVE_INFINITY, (record) => writer.copy(record));
  for await (const chunk of chunks) {
    reader.push(chunk);
    yield* output.splice(0);
  }
  reader.finish();
  writer.finish();
  yield* output;
  totals.items = reader.items;
}

async function* countBytes(chunks: AsyncIterable<Uint8Array>, totals: Totals): Chunks {
  for await (const chunk of chunks) {
    totals.bytes += chunk.length;
    yield chunk;
  }
}

/** Writes a regular file atomically, by renaming a temporary file. Pipes are written directly. */
export async function writeOutput(
  file: string,
  write: (target: Writable) => Promise<void>,
): Promise<void> {
  const resolved = await realpath(file).catch(() => file);
  const existing = await stat(resolved).catch(() => undefined);
  if (existing?.isDirectory()) throw new InputError(`${file} is a directory: name a file in it`);
  if (existing !== undefined && !existing.isFile()) return write(createWriteStream(resolved));
  if (!existsSync(dirname(resolved)))
    throw new InputError(`the directory of ${file} does not exist: create it first`);
  await writeAtomically(resolved, write);
}

async function openBackup(shell: Shell<BackupFlags>, totals: Totals): Promise<Chunks> {
  const { flags } = shell;
  const keys = loadDataKeys(flags);
  const isReencrypted = keys !== NO_KEYS;
  const options = [
    ...(flags.plain || isReencrypted ? ['plain'] : []),
    ...(flags.incomplete ? ['incomplete'] : []),
  ];
  const response = await requestBackup(flags.node ? 'node' : 'cluster', options, shell);
  return isReencrypted ? reencrypt(response, keys, totals) : verify(response, totals);
}

async function backup(shell: Shell<BackupFlags>, file: string): Promise<void> {
  const totals = { items: 0, bytes: 0 };
  const object = await s3ObjectOf(file);
  if (object?.name === '') throw new InputError(`${file} is a folder: name a file in it`);
  const output = await openBackup(shell, totals);
  const isCompressed = shell.flags.gzip ?? (object?.name ?? file).endsWith('.gz');
  const compressed = isCompressed
    ? joined(output, createGzip({ level: 1 }), () => undefined)
    : output;
  const chunks = countBytes(compressed, totals);
  if (file === '-') await pipeline(chunks, shell.stdout, { end: false });
  else if (object !== undefined) await object.storage.write(object.name, chunks);
  else await writeOutput(file, (target) => pipeline(chunks, target));
  const { items, bytes } = totals;
  const report = file === '-' ? warn : print;
  const text = `${counted(items, 'item')} in ${file}, ${formatSize(bytes)}`;
  report(shell, shell.flags.json ? jsonText({ file, items, bytes }) : text);
}

export function define(command: CliCommand): void {
  addConnectionFlags(command)
    .description('Writes all items of a cluster to a file while it keeps serving.')
    .argument('<file>', 'output file, s3://BUCKET/KEY, or - for standard output')
    .option('--cluster', 'back up the whole cluster, which is the default')
    .addOption(new Option('--node', 'back up only the node at --url').conflicts('cluster'))
    .option(
      '--incomplete',
      'accept strong shards without a leader, and a --node that may lack keys',
    )
    .option('--gzip', 'compress regardless of the file name')
    .addOption(new Option('--plain', 'do not encrypt the backup').conflicts('dataKeyFile'))
    .option(
      '--data-key-file <file>',
      'encrypt with the first key in this file instead of the node’s key',
    )
    .addHelpText('after', EXAMPLES)
    .handle(backup);
}
