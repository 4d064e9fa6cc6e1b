/** Atomic file replacement: write a temporary file, sync it, rename it, sync the folder. */
import { join } from 'node:path';
import { closing, type Device, writeFully } from './device.js';

/** Suffix of the temporary file. */
export const TEMP_SUFFIX = '.new';

/**
 * Creates or replaces a file. A crash leaves either the old or the new contents; once the call
 * returns, the new contents survive a power loss.
 */
export function replaceFile(device: Device, folder: string, name: string, bytes: Uint8Array): void {
  const tempPath = join(folder, `${name}${TEMP_SUFFIX}`);
  closing(device.create(tempPath), (file) => {
    writeFully(file, bytes, 0);
    file.sync();
  });
  device.rename(tempPath, join(folder, name));
  device.syncFolder(folder);
}
