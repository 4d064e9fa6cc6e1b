/**
 * The VERSION file of a data directory: one line with the cluster version that a release must
 * support to use it. It is written before any format of that version, and read first of all files,
 * so that a release never repairs or deletes what it does not understand. Its own format is final.
 * A new directory has none until its node has a cluster, whose version it then takes.
 */
import { join } from 'node:path';
import {
  LATEST_FILE_CHANGE,
  SUPPORTED_VERSIONS,
  unsupportedVersionError,
} from '../../base/clusterVersion.js';
import { InputError } from '../../base/errors.js';
import type { Device } from './device.js';
import { VERSION_FILE } from './fileNames.js';
import { readLine, writeLine } from './lineFile.js';

/** Writes nothing. Throws `InputError` unless this release can use the folder. */
export function readSupportedVersion(device: Device, folder: string): number | undefined {
  const line = readLine(device, folder, VERSION_FILE);
  if (line === undefined) return undefined;
  if (!/^[1-9]\d{0,4}$/.test(line)) {
    throw new InputError(
      `${join(folder, VERSION_FILE)} is corrupt: it must be one line with the cluster version`,
    );
  }
  const version = Number(line);
  if (version <= SUPPORTED_VERSIONS.highest) return version;
  throw unsupportedVersionError(`the data directory ${folder}`, version);
}

/**
 * A node that joins a cluster of a lower version takes that one, so that it can be rolled back with
 * the others. Its files keep their formats, though, so it stays at the version that they need.
 */
export function recordVersion(
  device: Device,
  folder: string,
  version: number,
  latestFileChange = LATEST_FILE_CHANGE,
): void {
  const saved = readSupportedVersion(device, folder) ?? 0;
  const needed = Math.max(version, Math.min(saved, latestFileChange));
  if (needed !== saved) writeLine(device, folder, VERSION_FILE, String(needed));
}
