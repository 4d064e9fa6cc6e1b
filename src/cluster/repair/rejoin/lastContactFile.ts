/**
 * The file of `LastContact`. It holds no doubt: a healthy node renews it all the time, and only its
 * age after a start can be the cause of one.
 */
import type { Device } from '../../../persistence/disk/device.js';
import { readLine, writeLine } from '../../../persistence/disk/lineFile.js';
import type { LastContactStore } from './staleReplicaCheck.js';

const FILE_NAME = 'cluster.touched';
const LINE = /^(\d{1,15}) (\d{1,15})$/;

export function lastContactFile(device: Device, folder: string): LastContactStore {
  return {
    load() {
      device.makeFolder(folder);
      const line = readLine(device, folder, FILE_NAME);
      if (line === undefined) return undefined;
      const [, contact = 0, horizon = 0] = LINE.exec(line) ?? [];
      return { contactMs: Number(contact), deletionHorizonMs: Number(horizon) };
    },
    save({ contactMs, deletionHorizonMs }) {
      const line = `${Math.floor(contactMs)} ${Math.floor(deletionHorizonMs)}`;
      writeLine(device, folder, FILE_NAME, line);
    },
  };
}
