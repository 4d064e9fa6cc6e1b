/**
 * The VERSION file of a data directory: one line with the highest cluster version that a node has
 * run with there. It is written before any format of that version, and read before anything else,
 * so that a release never repairs or deletes what it does not understand. Its own format is final.
 * A new directory has none until its node has a cluster, whose version it then takes.
 */
import { join } from 'node:path';
import {
  SUPPORTED_VERSIONS,
  supports,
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
  if (supports(SUPPORTED_VERSIONS, version)) return version;
  throw unsupportedVersionError(`the data directory ${folder}`, version);
}

/** Never lowers the version: the files of a node that joins another cluster keep their formats. */
export function recordVersion(device: Device, folder: string, version: number): void {
  if (version <= (readSupportedVersion(device, folder) ?? 0)) return;
  writeLine(device, folder, VERSION_FILE, String(version));
}
