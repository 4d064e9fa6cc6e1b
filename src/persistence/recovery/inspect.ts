/** Read-only inspection of a data directory, for `orlop log inspect` and `orlop log verify`. */

import type { Device } from '../disk/device.js';
import { DAMAGED_SUFFIX, logFileName } from '../disk/fileNames.js';
import type { Manifest } from '../format/manifest.js';
import { findOrphanFiles } from '../format/manifest.js';
import { verifyListedFile } from '../format/manifestCheck.js';
import type { FileReport } from '../format/verify.js';
import { readOrRebuildManifest } from './rebuildManifest.js';

/** Number of scans before damage is reported. */
const MAX_ATTEMPTS = 3;

export interface FolderReport {
  readonly folder: string;
  /** The node id in hex. */
  readonly node: string;
  /** Set if the manifest is unusable, in which case all log files in the folder were read. */
  readonly manifestProblem: string | undefined;
  readonly files: readonly FileReport[];
  /** Log files that the manifest does not list, and files set aside by salvage. */
  readonly orphans: readonly string[];
}

/**
 * Verifies every file of a log. Throws `InputError` if the folder holds none. A running node may
 * append to or replace files during the scan, so damage is reported only if it persists.
 */
export function inspectFolder(device: Device, folder: string, bootId?: string): FolderReport {
  const intact = new Map<number, FileReport>();
  for (let tries = 1; ; tries++) {
    const { manifest, problem: manifestProblem } = readOrRebuildManifest(device, folder);
    const files = manifest.files.map((file) => {
      return intact.get(file.number) ?? verifyListedFile(device, folder, file, manifest, bootId);
    });
    const isDamaged = files.some(({ condition }) => condition === 'damaged');
    if (!isDamaged || tries === MAX_ATTEMPTS) {
      const node = Buffer.from(manifest.node).toString('hex');
      const orphans = listOrphans(device, folder, manifest);
      return { folder, node, manifestProblem, files, orphans };
    }
    for (const report of files) {
      if (report.condition === 'intact') intact.set(report.number, report);
    }
  }
}

function listOrphans(device: Device, folder: string, manifest: Manifest): string[] {
  const setAside = device.list(folder).filter((name) => name.endsWith(DAMAGED_SUFFIX));
  return [...findOrphanFiles(device, folder, manifest).map(logFileName), ...setAside];
}

/** Describes a file's condition for display. */
export function describeCondition(report: FileReport): string {
  const { condition, end, trailingBytes, problem, trailingBlocks } = report;
  if (condition === 'intact') return 'intact';
  if (condition === 'torn') {
    return trailingBytes === 0
      ? 'intact, no footer'
      : `torn: the last ${trailingBytes} bytes are ignored`;
  }
  const suffix =
    trailingBlocks.blocks === 0 ? '' : `; ${trailingBlocks.blocks} valid blocks follow`;
  return `damaged at ${end}: ${problem || 'the footer is missing'}${suffix}`;
}
