/** Reads the records of a backup from a file, from S3 or from standard input. */
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { pipeline, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createGunzip } from 'node:zlib';
import { InputError, messageOf } from '../../base/errors.js';
import { parseBackupLocation } from '../../config/backupLocation.js';
import { BackupReader, GZIP_FIRST_BYTE } from '../../persistence/backup/backupReader.js';
import type { DataKeys } from '../../persistence/disk/encryption.js';
import { endsWithFirstFooter, FIRST_TAIL_BYTES } from '../../persistence/format/earlierLayouts.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import { OrlopError } from '../../protocol/errors.js';
import type { Shell } from '../context.js';
import { refuseFolder, type S3Object, s3ObjectOf } from './s3Object.js';

export interface BackupFile {
  /** A path, an S3 URL, or `-` for standard input. */
  readonly file: string;
  readonly keys: DataKeys;
  readonly shell: Shell;
}

function openSource({ file, shell }: BackupFile, object: S3Object | undefined): Readable {
  if (object === undefined) return file === '-' ? shell.stdin : createReadStream(file);
  return Readable.from(object.storage.read(object.name), { objectMode: false });
}

/** Decompresses the backup if it is gzipped. */
async function decompressed(source: Readable): Promise<Readable> {
  await once(source, 'readable');
  const first: Buffer | null = source.read();
  if (first === null) return source;
  source.unshift(first);
  return first[0] === GZIP_FIRST_BYTE ? pipeline(source, createGunzip(), () => undefined) : source;
}

/** Only a regular file or an object in S3 can be read twice. */
export async function isFile(file: string): Promise<boolean> {
  if (typeof parseBackupLocation(file) !== 'string') return true;
  return file !== '-' && (await stat(file)).isFile();
}

/** Only the end of a backup shows its layout, which the reader needs from the beginning. */
async function hasFirstLayout(file: string, object: S3Object | undefined): Promise<boolean> {
  const tail = object?.storage.read(object.name, `bytes=-${FIRST_TAIL_BYTES}`);
  if (tail !== undefined) return endsWithFirstFooter(await buffer(tail));
  if (!(await isFile(file))) return false;
  const start = Math.max(0, (await stat(file)).size - FIRST_TAIL_BYTES);
  return endsWithFirstFooter(await buffer(createReadStream(file, { start })));
}

/**
 * Reads a backup, calling `onRecord` for each item and awaiting `afterChunk` after each chunk.
 * Returns the item count. Throws `InputError` if the backup is damaged or unreadable.
 */
export async function readBackup(
  source: BackupFile,
  onRecord: (record: RecordCursor) => void = () => undefined,
  afterChunk: () => Promise<void> = async () => undefined,
): Promise<number> {
  const { file, keys } = source;
  const object = await s3ObjectOf(file);
  const reader = new BackupReader(Number.POSITIVE_INFINITY, onRecord, keys);
  try {
    if (object?.name === '') await refuseFolder(object.storage);
    reader.hasFirstLayout = await hasFirstLayout(file, object);
    for await (const chunk of await decompressed(openSource(source, object))) {
      reader.push(chunk as Buffer);
      await afterChunk();
    }
    reader.finish();
  } catch (error) {
    if (error instanceof OrlopError) throw error;
    throw new InputError(`${file}: ${messageOf(error)}`);
  }
  return reader.items;
}
