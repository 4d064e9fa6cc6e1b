/**
 * The unclean-shutdown marker: a file, `cluster.gap`, that exists while the data directory may be
 * missing acknowledged writes.
 */
import { join } from 'node:path';
import type { Config } from '../../../config/config.js';
import { replaceFile } from '../../../persistence/disk/atomicFile.js';
import { type Device, systemDevice } from '../../../persistence/disk/device.js';
import { UNCLEAN_SHUTDOWN_MARKER } from '../../../persistence/disk/fileNames.js';
import type { ShutdownMarker } from './recoveryGate.js';

/** `acksBeforeSync` says that writes are acknowledged before they reach the disk. */
export function shutdownMarkerFile(
  device: Device,
  folder: string,
  acksBeforeSync: boolean,
): ShutdownMarker {
  const exists = (): boolean => device.list(folder).includes(UNCLEAN_SHUTDOWN_MARKER);
  return {
    acksBeforeSync,
    load: exists,
    save(unclean) {
      if (unclean === exists()) return;
      if (unclean) replaceFile(device, folder, UNCLEAN_SHUTDOWN_MARKER, new Uint8Array(0));
      else {
        device.remove(join(folder, UNCLEAN_SHUTDOWN_MARKER));
        device.syncFolder(folder);
      }
    },
  };
}

/** Returns undefined for a node without a data directory. */
export function shutdownMarkerOf({ dataDir, fsync }: Config): ShutdownMarker | undefined {
  return dataDir === undefined
    ? undefined
    : shutdownMarkerFile(systemDevice, dataDir, fsync !== 'always');
}
