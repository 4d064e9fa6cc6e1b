/**
 * The unclean-shutdown marker: a file, `cluster.gap`, that exists while the data directory may be
 * missing acknowledged writes.
 */
import { removeFile, replaceFile } from '../../../persistence/disk/atomicFile.js';
import type { Device } from '../../../persistence/disk/device.js';
import { UNCLEAN_SHUTDOWN_MARKER } from '../../../persistence/disk/fileNames.js';
import { isAbandoned } from '../../../persistence/wal/abandonedLog.js';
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
    // A disk that is still full keeps the mark of an abandoned log from becoming the marker.
    load: () => exists() || isAbandoned(device, folder),
    save(unclean) {
      if (unclean === exists()) return;
      if (unclean) replaceFile(device, folder, UNCLEAN_SHUTDOWN_MARKER, new Uint8Array(0));
      else removeFile(device, folder, UNCLEAN_SHUTDOWN_MARKER);
    },
  };
}
