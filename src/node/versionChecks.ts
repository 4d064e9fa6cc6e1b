/** The cluster version in the life of a node, apart from the consensus that agrees on it. */

import { StandaloneVersion } from '../admin/versionRaise.js';
import { codeOf } from '../base/errors.js';
import { startingVersion } from '../cluster/metadata/startingVersion.js';
import type { Config } from '../config/config.js';
import { systemDevice } from '../persistence/disk/device.js';
import { recordVersion } from '../persistence/disk/versionFile.js';
import { failFastDevice } from '../persistence/disk/writeBehind.js';
import { toFolderError } from '../persistence/recovery/open.js';

/** Call before anything is written. Throws `InputError` if the release cannot use the directory. */
export function checkDirectoryVersion(config: Config): void {
  try {
    startingVersion(config);
  } catch (error) {
    // Opening the data log explains a path that is not a directory.
    if (codeOf(error) !== 'ENOTDIR') throw toFolderError(error, config.dataDir ?? '');
  }
}

/** Call with the data directory locked. */
export function openStandaloneVersion(config: Config): StandaloneVersion {
  const { dataDir } = config;
  return new StandaloneVersion(startingVersion(config), (version) => {
    try {
      if (dataDir !== undefined) recordVersion(failFastDevice(systemDevice), dataDir, version);
    } catch (error) {
      throw toFolderError(error, dataDir ?? '');
    }
  });
}
