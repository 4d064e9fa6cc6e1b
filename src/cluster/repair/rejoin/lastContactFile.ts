/**
 * Stores the two times of `LastContact` as one line of text in the data directory. A corrupt file
 * reads as zeros, which triggers the stale replica check.
 */
import { join } from 'node:path';
import type { Config } from '../../../config/config.js';
import { replaceFile } from '../../../persistence/disk/atomicFile.js';
import { type Device, readWholeFile, systemDevice } from '../../../persistence/disk/device.js';
import type { LastContactStore } from './staleReplicaCheck.js';

const FILE_NAME = 'cluster.touched';
const LINE = /^(\d{1,15}) (\d{1,15})\n$/;

export function lastContactFile(device: Device, folder: string): LastContactStore {
  return {
    load() {
      device.makeFolder(folder);
      if (!device.list(folder).includes(FILE_NAME)) return undefined;
      const text = Buffer.from(readWholeFile(device, join(folder, FILE_NAME))).toString('latin1');
      const [, contact = 0, horizon = 0] = LINE.exec(text) ?? [];
      return { contactMs: Number(contact), deletionHorizonMs: Number(horizon) };
    },
    save({ contactMs, deletionHorizonMs }) {
      const line = `${Math.floor(contactMs)} ${Math.floor(deletionHorizonMs)}\n`;
      replaceFile(device, folder, FILE_NAME, Buffer.from(line, 'latin1'));
    },
  };
}

/** Returns undefined for a node without a data directory. */
export function lastContactStoreOf({ dataDir }: Config): LastContactStore | undefined {
  return dataDir === undefined ? undefined : lastContactFile(systemDevice, dataDir);
}
