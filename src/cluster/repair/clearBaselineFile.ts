/**
 * Stores a `ClearBaseline` as one line of text in the data directory. A corrupt file reads as
 * absent, so that no clear spreads by mistake.
 */
import { join } from 'node:path';
import type { Config } from '../../config/config.js';
import { replaceFile } from '../../persistence/disk/atomicFile.js';
import { type Device, readWholeFile, systemDevice } from '../../persistence/disk/device.js';
import type { ClearBaselineStore } from './clusterClear.js';

const FILE_NAME = 'cluster.baseline';
const LINE = /^([0-9a-f]{16}) (\d{1,20})\n$/;

export function clearBaselineFile(device: Device, folder: string): ClearBaselineStore {
  const path = join(folder, FILE_NAME);
  const exists = (): boolean => device.list(folder).includes(FILE_NAME);
  return {
    load() {
      if (!exists()) return undefined;
      const text = Buffer.from(readWholeFile(device, path)).toString('latin1');
      const [, cluster, version = ''] = LINE.exec(text) ?? [];
      return cluster === undefined ? undefined : { cluster, version: BigInt(version) };
    },
    save(baseline) {
      if (baseline !== undefined) {
        const line = `${baseline.cluster} ${baseline.version}\n`;
        replaceFile(device, folder, FILE_NAME, Buffer.from(line, 'latin1'));
      } else if (exists()) {
        device.remove(path);
        device.syncFolder(folder);
      }
    },
  };
}

/** Returns undefined for a node without a data directory. */
export function clearBaselineStoreOf({ dataDir }: Config): ClearBaselineStore | undefined {
  return dataDir === undefined ? undefined : clearBaselineFile(systemDevice, dataDir);
}
