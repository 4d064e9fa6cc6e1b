/**
 * Stores a `ClearBaseline` as one line of text in the data directory. A corrupt file reads as
 * absent, so that no clear spreads by mistake.
 */
import { removeFile } from '../../persistence/disk/atomicFile.js';
import type { Device } from '../../persistence/disk/device.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';
import type { ClearBaselineStore } from './clusterClear.js';

const FILE_NAME = 'cluster.baseline';
const LINE = /^([0-9a-f]{16}) (\d{1,20})$/;

export function clearBaselineFile(device: Device, folder: string): ClearBaselineStore {
  return {
    load() {
      const [, cluster, version = ''] = LINE.exec(readLine(device, folder, FILE_NAME) ?? '') ?? [];
      return cluster === undefined ? undefined : { cluster, version: BigInt(version) };
    },
    save(baseline) {
      if (baseline !== undefined)
        writeLine(device, folder, FILE_NAME, `${baseline.cluster} ${baseline.version}`);
      else if (device.list(folder).includes(FILE_NAME)) removeFile(device, folder, FILE_NAME);
    },
  };
}
