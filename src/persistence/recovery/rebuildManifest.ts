/** Loads the manifest for inspection and salvage, rebuilding it if it is missing or damaged. */
import { InputError } from '../../base/errors.js';
import type { Device } from '../disk/device.js';
import { parseFileNumber } from '../disk/fileNames.js';
import { LogDamageError } from '../format/damage.js';
import { type FileHeader, NODE_ID_BYTES } from '../format/fileHeader.js';
import { type Manifest, readManifest } from '../format/manifest.js';
import { readHeader } from '../format/manifestCheck.js';
import { isAbandoned } from '../wal/abandonedLog.js';

/**
 * Returns the manifest on disk, or a rebuilt one with the reason in `problem`. Throws `InputError`
 * if the folder holds no log, or an abandoned one.
 */
export function readOrRebuildManifest(
  device: Device,
  folder: string,
): { manifest: Manifest; problem: string | undefined } {
  if (isAbandoned(device, folder)) {
    throw new InputError(
      `the log in ${folder} was abandoned on a full disk; the next start discards it`,
    );
  }
  try {
    const manifest = readManifest(device, folder);
    if (manifest !== undefined) return { manifest, problem: undefined };
  } catch (error) {
    if (!(error instanceof LogDamageError)) throw error;
    return { manifest: rebuildManifest(device, folder), problem: error.location.reason };
  }
  throw new InputError(`there is no log in ${folder}`);
}

/** Builds a manifest from the log files in the folder. */
function rebuildManifest(device: Device, folder: string): Manifest {
  const numbers = device.list(folder).map(parseFileNumber);
  const found = numbers
    .filter((number) => number !== undefined)
    .map((number) => ({ number, header: readHeader(device, folder, number).header }))
    .sort((a, b) => sortKey(a) - sortKey(b));
  const next = Math.max(0, ...found.map(({ number }) => number)) + 1;
  const nodes = found.flatMap(({ header }) => (typeof header === 'string' ? [] : [header.node]));
  const files = found.map(({ number }) => ({ number }));
  return { node: mostCommon(nodes), next, floor: 0n, files };
}

/**
 * A compacted file sorts before the file started by the rotation that preceded it, whose number is
 * one lower (see `compactor.ts`).
 */
function sortKey({ number, header }: { number: number; header: FileHeader | string }): number {
  const isCompacted = typeof header === 'object' && header.purpose === 'compacted';
  return isCompacted ? number - 1.5 : number;
}

/** Picks the majority node id, since files from other nodes may have been copied in. */
function mostCommon(nodes: readonly Uint8Array[]): Uint8Array {
  const count = (node: Uint8Array): number =>
    nodes.filter((each) => Buffer.compare(each, node) === 0).length;
  const none = new Uint8Array(NODE_ID_BYTES);
  return nodes.reduce((best, node) => (count(node) > count(best) ? node : best), none);
}
