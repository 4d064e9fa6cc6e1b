/** The manifest changes with which the log thread prepares and installs a compaction. */
import { higherVersion } from '../../base/databases.js';
import type { Manifest } from '../format/manifest.js';

/** The state of the log after a rotation that was forced for compaction. */
export interface Rotation {
  /** The encoded manifest. */
  readonly manifest: string;
  /** The new active file. Only files listed before it may be compacted. */
  readonly before: number;
  /** The file number reserved for the compaction output. */
  readonly number: number;
}

/** Replaces the input files of a compaction with its output, like a LevelDB `VersionEdit`. */
export interface ManifestEdit {
  readonly dropped: readonly number[];
  /** The output file, or undefined if no record was live. */
  readonly added: number | undefined;
  /** The output is inserted before this file. */
  readonly before: number;
  /** The highest version in the dropped files. */
  readonly floor: bigint;
  /** See `Manifest.evicted`. */
  readonly evicted?: bigint | undefined;
  readonly bytesDropped: number;
  readonly bytesAdded: number;
}

/** `delayed` means that a thread has not published its write yet, and that nothing has changed. */
export type InstallResult = 'installed' | 'delayed' | 'failed';

export function applyManifestEdit(manifest: Manifest, edit: ManifestEdit): Manifest {
  const { dropped, added, before } = edit;
  const files = manifest.files.flatMap((file) => {
    if (dropped.includes(file.number)) return [];
    return file.number === before && added !== undefined ? [{ number: added }, file] : [file];
  });
  const floor = higherVersion(edit.floor, manifest.floor);
  const evicted = higherVersion(edit.evicted ?? 0n, manifest.evicted ?? 0n);
  return { ...manifest, floor, files, ...(evicted > 0n && { evicted }) };
}
