/**
 * The file in which a data directory keeps the settings that were changed at run time. It is a JSON
 * object of their values as flags would have them, such as `{"fsync": "always"}`. It is plain text,
 * so that an operator can correct it. No dynamic setting is a secret.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { InputError, messageOf } from '../base/errors.js';
import type { Config } from './config.js';
import { readFileIfPresent } from './readFile.js';
import { RunningSettings } from './runningSettings.js';

export const SAVED_SETTINGS_FILE = 'settings.json';

export function encodeSavedSettings(values: Readonly<Record<string, string>>): Uint8Array {
  return Buffer.from(`${JSON.stringify(values, null, 2)}\n`);
}

/**
 * Puts the saved settings above those of the configuration, unless that has been done. Throws
 * `InputError` if they do not fit it, because a node without its quotas or syncs would lose data.
 */
export function withSavedSettings(config: Config): Config {
  if (config.dataDir === undefined || config.configured !== undefined) return config;
  const path = join(config.dataDir, SAVED_SETTINGS_FILE);
  const text = readFileIfPresent(path, 'file of saved settings');
  if (text === undefined) return config;
  try {
    const { data } = z.record(z.string(), z.string()).safeParse(JSON.parse(text));
    if (data === undefined) throw new InputError('expected {"NAME": "VALUE", …}');
    if (Object.keys(data).length === 0) return config;
    const changed = new RunningSettings(config).withChange(data).config;
    // Larger buffers could leave an arena no room for a return to the configured memory.
    const maxStoredBytes = Math.min(changed.maxStoredBytes, config.maxStoredBytes);
    return { ...changed, maxStoredBytes, configured: config };
  } catch (error) {
    throw new InputError(
      `cannot use the settings that orlop config set has saved in ${path}: ${messageOf(error)}\n` +
        'Correct that file, or delete it to return to the configured values.',
    );
  }
}
