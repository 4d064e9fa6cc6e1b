/**
 * With `on-disk-full continue`, a node whose disk is full stops logging and keeps accepting writes.
 * Its log then holds values that have since been overwritten or deleted, so it must never be loaded
 * again, however the process ends.
 *
 * The node therefore marks the log durably before it skips the first write. A full disk has no room
 * for a new file, so the mark is a rename of the manifest. The next start, whatever its settings,
 * replaces a marked log with an empty one.
 */
import { join } from 'node:path';
import type { Random } from '../../base/random.js';
import type { DiskFullPolicy } from '../../config/config.js';
import { type Device, isOutOfSpace, removeFiles } from '../disk/device.js';
import {
  MANIFEST,
  MANIFEST_ABANDONED,
  parseFileNumber,
  UNCLEAN_SHUTDOWN_MARKER,
} from '../disk/fileNames.js';
import { emptyManifest, replaceManifest } from '../format/manifest.js';

/** Whether the node continues in memory after this error. */
export function continuesAfter(error: unknown, policy: DiskFullPolicy | undefined): boolean {
  return policy === 'continue' && isOutOfSpace(error);
}

/**
 * Returns false if the log is unchanged, because the file system needs space even for a rename.
 * Throws if the mark may not be durable.
 */
export function markAbandoned(device: Device, folder: string): boolean {
  try {
    // The mark remains if this start has had no space to discard the previous log.
    if (!isAbandoned(device, folder))
      device.rename(join(folder, MANIFEST), join(folder, MANIFEST_ABANDONED));
  } catch {
    return false;
  }
  device.syncFolder(folder);
  return true;
}

export function isAbandoned(device: Device, folder: string): boolean {
  return device.list(folder).includes(MANIFEST_ABANDONED);
}

/** The paths of all log files in the folder, listed in the manifest or not. */
export function logFilesIn(device: Device, folder: string): string[] {
  const names = device.list(folder).filter((name) => parseFileNumber(name) !== undefined);
  return names.map((name) => join(folder, name));
}

/** Replaces an abandoned log with an empty one. The mark goes last, so a crash only repeats it. */
export function discardAbandoned(device: Device, random: Random, folder: string): void {
  removeFiles(device, logFilesIn(device, folder));
  replaceManifest(device, folder, emptyManifest(random));
  // A member of a cluster has lost acknowledged writes, and must repair before it is trusted.
  device.rename(join(folder, MANIFEST_ABANDONED), join(folder, UNCLEAN_SHUTDOWN_MARKER));
  device.syncFolder(folder);
}
