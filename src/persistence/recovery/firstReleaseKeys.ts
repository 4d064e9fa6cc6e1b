/** Gives the keys in a log of 292c80ae, which had no databases, the form that database 0 needs. */
import type { Random } from '../../base/random.js';
import { TEMP_SUFFIX } from '../disk/atomicFile.js';
import { closing, type Device } from '../disk/device.js';
import { NO_KEYS } from '../disk/encryption.js';
import { logPath } from '../disk/fileNames.js';
import { LogDamageError } from '../format/damage.js';
import { looksPrefixed, recordWithPrefix } from '../format/earlierLayouts.js';
import { type FileHeader, SALT_BYTES } from '../format/fileHeader.js';
import { LogFile } from '../format/logFile.js';
import { type Manifest, type ManifestFile, replaceManifest } from '../format/manifest.js';
import { readHeader } from '../format/manifestCheck.js';
import type { RecordCursor } from '../format/record.js';
import { scanFinishedFile } from '../format/verify.js';

const FLUSH_BYTES = 512 * 1024;

interface Deps {
  readonly device: Device;
  readonly random: Random;
}

/** Replaces the files that have such keys, and the manifest. Throws `LogDamageError`. */
export function prefixLoggedKeys(deps: Deps, folder: string, manifest: Manifest): void {
  const files = manifest.files.map((file) => {
    let isAffected = false;
    forEachRecord(deps.device, folder, file, (cursor, bytes) => {
      isAffected ||= looksPrefixed(cursor, bytes);
    });
    if (!isAffected) return file;
    rewrite(deps, folder, file);
    return { number: file.number };
  });
  replaceManifest(deps.device, folder, { ...manifest, files });
}

function forEachRecord(
  device: Device,
  folder: string,
  file: ManifestFile,
  onRecord: (cursor: RecordCursor, bytes: Uint8Array) => void,
): void {
  const damage = scanFinishedFile(device, folder, file, (scan, cursor) => {
    while (cursor.next()) if (cursor.kind !== 'footer') onRecord(cursor, scan.bytes);
  });
  if (damage !== undefined) throw new LogDamageError(damage);
}

function rewrite({ device, random }: Deps, folder: string, listed: ManifestFile): void {
  const path = logPath(folder, listed.number);
  const header = readHeader(device, folder, listed.number).header as FileHeader;
  closing(device.create(path + TEMP_SUFFIX), (sink) => {
    // The file needs a new salt, because its blocks reuse the nonces of the old ones.
    const salt = random.bytes(SALT_BYTES);
    const file = new LogFile(sink, { ...header, salt }, device.keys ?? NO_KEYS);
    forEachRecord(device, folder, listed, (cursor, bytes) => {
      const record = recordWithPrefix(cursor, bytes);
      if (record !== undefined) file.add(record);
      if (file.pendingBytes >= FLUSH_BYTES) file.flush();
    });
    file.finish();
  });
  device.rename(path + TEMP_SUFFIX, path);
}
