/**
 * Whether a data folder may lack something that its node has acknowledged, as an empty file that is
 * there as long as it may: `cluster.gap`.
 */
import { join } from 'node:path';
import type { Config } from '../../../config/config.js';
import { replaceFile } from '../../../persistence/disk/atomicFile.js';
import { type Device, systemDevice } from '../../../persistence/disk/device.js';
import { GAP } from '../../../persistence/disk/names.js';
import type { GapPlace } from './soundness.js';

/** The place in a folder; `isLate` says that changes are acknowledged before they are on disk. */
export function gapFile(device: Device, folder: string, isLate: boolean): GapPlace {
  const isThere = (): boolean => device.list(folder).includes(GAP);
  return {
    isLate,
    load: isThere,
    save(mayLack) {
      if (mayLack === isThere()) return;
      if (mayLack) replaceFile(device, folder, GAP, new Uint8Array(0));
      else {
        device.remove(join(folder, GAP));
        device.syncFolder(folder);
      }
    },
  };
}

/** The place of a node; nowhere without a data folder. */
export function gapPlaceOf({ dataDir, fsync }: Config): GapPlace | undefined {
  return dataDir === undefined ? undefined : gapFile(systemDevice, dataDir, fsync !== 'always');
}
