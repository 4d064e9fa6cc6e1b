/** The cluster version in the life of a node, apart from the consensus that agrees on it. */
import { StandaloneVersion } from '../admin/versionRaise.js';
import { startingVersion } from '../cluster/metadata/startingVersion.js';
import type { Config } from '../config/config.js';
import { systemDevice } from '../persistence/disk/device.js';
import { recordVersion } from '../persistence/disk/versionFile.js';
import { toFolderError } from '../persistence/recovery/open.js';

function withFolderErrors<T>({ dataDir = '' }: Config, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw toFolderError(error, dataDir);
  }
}

/** Call before anything is written. Throws `InputError` if the release cannot use the directory. */
export function checkDirectoryVersion(config: Config): void {
  withFolderErrors(config, () => startingVersion(config));
}

/** Call with the data directory locked. Throws `InputError`. */
export function openStandaloneVersion(config: Config): StandaloneVersion {
  const { dataDir } = config;
  const save = (version: number): void => {
    if (dataDir !== undefined) recordVersion(systemDevice, dataDir, version);
  };
  return withFolderErrors(config, () => new StandaloneVersion(startingVersion(config), save));
}
