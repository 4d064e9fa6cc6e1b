/** Writes the file of `config/savedSettings.ts`, without blocking the main thread. */
import { encodeSavedSettings, SAVED_SETTINGS_FILE } from '../config/savedSettings.js';
import { replaceFile } from '../persistence/disk/atomicFile.js';
import { systemDevice } from '../persistence/disk/device.js';
import { writeBehindDevice } from '../persistence/disk/writeBehind.js';

/** Resolves once the values would survive a power loss. */
export function saveSettings(
  folder: string,
  values: Readonly<Record<string, string>>,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const device = writeBehindDevice(systemDevice);
    replaceFile(device, folder, SAVED_SETTINGS_FILE, encodeSavedSettings(values));
    device.whenWritten?.((error) => (error === undefined ? resolve() : reject(error)));
  });
}
