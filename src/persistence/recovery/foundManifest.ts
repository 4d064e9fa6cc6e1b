/** The manifest of a folder for who looks into it, or mends it: also where it is damaged. */
import { InputError } from '../../base/errors.js';
import type { Device } from '../disk/device.js';
import { numberIn } from '../disk/names.js';
import { LogDamage } from '../format/damage.js';
import { type FileHeader, NODE_BYTES } from '../format/fileHeader.js';
import { readManifest } from '../format/folder.js';
import { readHead } from '../format/listedFile.js';
import type { Manifest } from '../format/manifest.js';

/** The manifest, or one of the files that are there and why. Throws `InputError` without a log. */
export function findManifest(
  device: Device,
  folder: string,
): { manifest: Manifest; problem: string | undefined } {
  try {
    const manifest = readManifest(device, folder);
    if (manifest !== undefined) return { manifest, problem: undefined };
  } catch (error) {
    if (!(error instanceof LogDamage)) throw error;
    return { manifest: gatherManifest(device, folder), problem: error.place.reason };
  }
  throw new InputError(`there is no log in ${folder}`);
}

/** A manifest of all log files in a folder. */
function gatherManifest(device: Device, folder: string): Manifest {
  const numbers = device.list(folder).map(numberIn);
  const found = numbers
    .filter((number) => number !== undefined)
    .map((number) => ({ number, header: readHead(device, folder, number).header }))
    .sort((a, b) => placeOf(a) - placeOf(b));
  const next = Math.max(0, ...found.map(({ number }) => number)) + 1;
  const nodes = found.flatMap(({ header }) => (typeof header === 'string' ? [] : [header.node]));
  const files = found.map(({ number }) => ({ number }));
  return { node: commonest(nodes), next, floor: 0n, files };
}

/**
 * Where a file stands among others. One that was compacted stands before the file that was begun
 * when the log was divided for it, whose number is one lower: see `compactor.ts`.
 */
function placeOf({ number, header }: { number: number; header: FileHeader | string }): number {
  const isCompacted = typeof header === 'object' && header.purpose === 'compacted';
  return isCompacted ? number - 1.5 : number;
}

/** The node that most files are of: others may have got among them. */
function commonest(nodes: readonly Uint8Array[]): Uint8Array {
  const count = (node: Uint8Array): number =>
    nodes.filter((each) => Buffer.compare(each, node) === 0).length;
  const none = new Uint8Array(NODE_BYTES);
  return nodes.reduce((best, node) => (count(node) > count(best) ? node : best), none);
}
