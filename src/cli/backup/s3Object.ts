/** The object that an `s3://` argument of a command names. */
import { InputError } from '../../base/errors.js';
import { parseBackupLocation } from '../../config/backupLocation.js';
import type { S3Storage } from '../../persistence/backup/s3Storage.js';

const SHOWN_BACKUPS = 10;

export interface S3Object {
  readonly storage: S3Storage;
  /** Empty if the URL names a folder. */
  readonly name: string;
}

/** Undefined for a path. Throws `InputError` for a URL that is not valid. */
export async function s3ObjectOf(file: string): Promise<S3Object | undefined> {
  const location = parseBackupLocation(file);
  if (typeof location === 'string') return undefined;
  const { S3Storage } = await import('../../persistence/backup/s3Storage.js');
  const nameAt = location.key.lastIndexOf('/') + 1;
  const storage = new S3Storage({ ...location, key: location.key.slice(0, nameAt) });
  return { storage, name: location.key.slice(nameAt) };
}

/** Lists the newest backups of a folder, since the cluster that could name them may be gone. */
export async function refuseFolder(storage: S3Storage): Promise<never> {
  const names = (await storage.list()).map(({ name }) => name);
  const backups = names.filter((name) => /\.orlop(\.gz)?$/.test(name)).sort();
  if (backups.length === 0) throw new InputError('this is a folder, and it has no backups');
  const last = backups.slice(-SHOWN_BACKUPS).join(', ');
  throw new InputError(`this is a folder: name a backup in it, such as ${last}`);
}
