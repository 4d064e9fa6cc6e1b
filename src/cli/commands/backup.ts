import { createWriteStream } from 'node:fs';
import { realpath, rename, rm, stat } from 'node:fs/promises';
import { pipeline as joined, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { type Command, Option } from 'commander';
import { systemClock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { formatSize } from '../../base/sizes.js';
import { readKeyFile } from '../../config/keyFile.js';
import { BackupReader } from '../../persistence/backup/backupReader.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import { DataKeys, NO_KEYS } from '../../persistence/disk/dataKeys.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import { type AccessFlags, withAccess } from '../access.js';
import { type Shell, say, warn } from '../context.js';
import { askNode, type Pieces, streamFromNode } from '../nodeHttp.js';
import { jsonText } from '../shownValue.js';

interface BackupFlags extends AccessFlags {
  readonly gzip?: boolean;
  readonly plain?: boolean;
  readonly dataKeyFile?: string;
}

/** The keys in the file that the user named, or none. */
export function keysOf({ dataKeyFile }: { readonly dataKeyFile?: string }): DataKeys {
  return dataKeyFile === undefined ? NO_KEYS : new DataKeys(readKeyFile(dataKeyFile));
}

const EXAMPLES = `
Examples:
  orlop backup cache.orlop
  orlop backup cache.orlop.gz                 compressed, as the name says
  orlop backup "$(date +%F).orlop" --url cache-1:7700
  orlop backup cache.orlop --data-key-file /etc/orlop/data-key
  orlop backup cache.orlop --plain            readable, also from a node whose log is encrypted
  orlop backup - | orlop restore - --url cache-2:7700

The node goes on serving. Each item is in the backup as it was at some moment between the start and
the end of the command, and everything is in it that was confirmed before. The file appears under
its name when it is complete and checked, and is readable by its owner only; into a pipe, the backup
goes as it comes. If the node's log is encrypted, so is the backup, with the key of the node.`;

/** Checks a backup on its way, whether it is encrypted or not. */
async function* checked(pieces: Pieces, counted: (items: number) => void): Pieces {
  const reader = new BackupReader(Number.POSITIVE_INFINITY, () => undefined, 'unopened');
  for await (const piece of pieces) {
    reader.take(piece);
    yield piece;
  }
  reader.finish();
  counted(reader.items);
}

/** Checks a backup on its way and makes it anew, with the keys of the user. */
async function* remade(pieces: Pieces, keys: DataKeys, counted: (items: number) => void): Pieces {
  let made: Uint8Array[] = [];
  const salt = systemRandom.bytes(SALT_BYTES);
  const send = (bytes: Uint8Array): void => {
    made.push(bytes.slice());
  };
  const writer = new BackupWriter(salt, systemClock.nowMs(), send, keys);
  const reader = new BackupReader(Number.POSITIVE_INFINITY, (walk) => {
    const { encoding, expiryMs } = walk;
    const fields = { kind: 'put', encoding, expiryMs, version: walk.version() } as const;
    writer.put(fields, walk.key(), walk.value());
  });
  for await (const piece of pieces) {
    reader.take(piece);
    const ready = made;
    made = [];
    yield* ready;
  }
  reader.finish();
  writer.finish();
  yield* made;
  counted(reader.items);
}

async function* weighed(
  pieces: AsyncIterable<Uint8Array>,
  counted: (bytes: number) => void,
): Pieces {
  for await (const piece of pieces) {
    counted(piece.length);
    yield piece;
  }
}

/** Writes to where a path leads: a file appears there when it is whole, a pipe gets what comes. */
export async function writeTo(
  file: string,
  write: (target: Writable) => Promise<void>,
): Promise<void> {
  const place = await realpath(file).catch(() => file);
  const there = await stat(place).catch(() => undefined);
  if (there?.isDirectory()) throw new InputError(`${file} is a folder: name a file in it`);
  if (there !== undefined && !there.isFile()) return write(createWriteStream(place));
  // Another backup to the same file may be on its way.
  const part = `${place}.${Buffer.from(systemRandom.bytes(6)).toString('hex')}.part`;
  try {
    await write(createWriteStream(part, { mode: 0o600, flush: true }));
    await rename(part, place);
  } catch (error) {
    // Where no file can be made, none can be removed: what matters is why.
    await rm(part, { force: true }).catch(() => undefined);
    throw error;
  }
}

interface ClusterStatus {
  readonly nodes?: readonly { readonly role: string }[];
  readonly replication?: { readonly factor: number };
}

/** Whether there are more owners than copies, so that no node has every key. */
async function isOneOfMany(flags: AccessFlags, shell: Shell): Promise<boolean> {
  try {
    const status: ClusterStatus = await askNode('/cache/cluster/status', flags, shell);
    const owners = (status.nodes ?? []).filter(({ role }) => role === 'owner').length;
    return owners > (status.replication?.factor ?? owners);
  } catch {
    // The backup is whole all the same.
    return false;
  }
}

async function backup(file: string, flags: BackupFlags, shell: Shell): Promise<void> {
  const keys = keysOf(flags);
  const isResealed = keys !== NO_KEYS;
  let items = 0;
  let bytes = 0;
  const counted = (count: number): void => {
    items = count;
  };
  const path = flags.plain || isResealed ? '/cache/backup?plain' : '/cache/backup';
  const reply = await streamFromNode(path, flags, shell, { method: 'POST' });
  const made = isResealed ? remade(reply, keys, counted) : checked(reply, counted);
  const isPacked = flags.gzip ?? file.endsWith('.gz');
  const packed = isPacked ? joined(made, createGzip({ level: 1 }), () => undefined) : made;
  const pieces = weighed(packed, (count) => {
    bytes += count;
  });
  if (file === '-') await pipeline(pieces, shell.stdout, { end: false });
  else await writeTo(file, (target) => pipeline(pieces, target));
  const tell = file === '-' ? warn : say;
  if (flags.json) tell(shell, jsonText({ file, items, bytes }));
  else {
    const what = items === 1 ? '1 item' : `${items} items`;
    tell(shell, `${what} in ${file}, ${formatSize(bytes)}`);
  }
  if (await isOneOfMany(flags, shell)) {
    warn(shell, 'this node has only a part of its cluster’s keys: back up the other nodes, too');
  }
}

/** `orlop backup` */
export function define(command: Command, shell: Shell): void {
  withAccess(command)
    .description('Writes every item of a node to a file, while the node goes on serving.')
    .argument('<file>', 'where the backup goes, or - for standard output')
    .option('--gzip', 'compress it, whatever its name is')
    .addOption(new Option('--plain', 'not encrypted').conflicts('dataKeyFile'))
    .option(
      '--data-key-file <file>',
      'encrypt it with the first of these keys, not with the node’s',
    )
    .addHelpText('after', EXAMPLES)
    .action((file: string, flags: BackupFlags) => backup(file, flags, shell));
}
