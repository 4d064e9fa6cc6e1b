/** Atomic file replacement: write a temporary file, sync it, rename it, sync the folder. */
import { join } from 'node:path';
import { closing, type Device, writeFully } from './device.js';

/** Suffix of the temporary file. */
export const TEMP_SUFFIX = '.new';

/**
 * Creates or replaces a file. A crash leaves either the old or the new contents; once the call
 * returns, the new contents survive a power loss. `contents` can be a function of the path of the
 * new file, which exists by then.
 */
export function replaceFile(
  device: Device,
  folder: string,
  name: string,
  contents: Uint8Array | ((path: string) => Uint8Array),
): void {
  const tempPath = join(folder, `${name}${TEMP_SUFFIX}`);
  closing(device.create(tempPath), (file) => {
    writeFully(file, typeof contents === 'function' ? contents(tempPath) : contents, 0);
    file.sync();
  });
  device.rename(tempPath, join(folder, name));
  device.syncFolder(folder);
}

/** Removes a file, which must exist. Once this returns, it stays removed after a power loss. */
export function removeFile(device: Device, folder: string, name: string): void {
  device.remove(join(folder, name));
  device.syncFolder(folder);
}

/**
 * Holds space for the next `replaceFile`, which frees it when it truncates the temporary file.
 * Calls back also after a failure, which only leaves less space.
 */
export function reserveReplacement(
  device: Device,
  path: string,
  filler: Uint8Array,
  done: () => void,
): void {
  try {
    closing(device.create(`${path}${TEMP_SUFFIX}`), (file) => writeFully(file, filler, 0));
  } catch {
    done();
    return;
  }
  if (device.whenWritten === undefined) done();
  else device.whenWritten(done);
}
