/**
 * When a node was in touch with its cluster, as a file of the data folder: the two times of `Touch`
 * as text in one line. One that is damaged says that they are not known; then the others are asked.
 */
import { join } from 'node:path';
import type { Config } from '../../../config/config.js';
import { replaceFile } from '../../../persistence/disk/atomicFile.js';
import { type Device, readWhole, systemDevice } from '../../../persistence/disk/device.js';
import type { TouchPlace } from './absence.js';

const NAME = 'cluster.touched';
const LINE = /^(\d{1,15}) (\d{1,15})\n$/;

/** The place in a folder. */
export function touchFile(device: Device, folder: string): TouchPlace {
  return {
    load() {
      device.makeFolder(folder);
      if (!device.list(folder).includes(NAME)) return undefined;
      const text = Buffer.from(readWhole(device, join(folder, NAME))).toString('latin1');
      const [, touched = 0, known = 0] = LINE.exec(text) ?? [];
      return { touchedMs: Number(touched), knownMs: Number(known) };
    },
    save({ touchedMs, knownMs }) {
      const line = `${Math.floor(touchedMs)} ${Math.floor(knownMs)}\n`;
      replaceFile(device, folder, NAME, Buffer.from(line, 'latin1'));
    },
  };
}

/** The place of a node; nowhere without a data folder. */
export function touchPlaceOf({ dataDir }: Config): TouchPlace | undefined {
  return dataDir === undefined ? undefined : touchFile(systemDevice, dataDir);
}
