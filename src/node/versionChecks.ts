/** The cluster version in the life of a node, apart from the consensus that agrees on it. */

import { StandaloneVersion } from '../admin/versionRaise.js';
import { codeOf } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { systemRuntime } from '../base/runtime.js';
import { withStateErrors } from '../cluster/metadata/controllerSetup.js';
import { startingVersion } from '../cluster/metadata/startingVersion.js';
import type { Config } from '../config/config.js';
import { savedStateFolder } from '../config/stateFolder.js';
import { type Device, encryptedDevice, systemDevice } from '../persistence/disk/device.js';
import { DataKeys } from '../persistence/disk/encryption.js';
import { recordVersion } from '../persistence/disk/versionFile.js';
import { failFastDevice } from '../persistence/disk/writeBehind.js';
import { toFolderError } from '../persistence/recovery/open.js';
import { checkFormats } from '../upgrade/directoryCheck.js';
import { convertFirstRelease } from '../upgrade/firstRelease.js';

const deviceOf = ({ dataKeys = [] }: Config): Device => encryptedDevice(new DataKeys(dataKeys));

/** Call before anything is written. Throws `InputError` if the release cannot use the directory. */
export function checkDirectoryVersion(config: Config): void {
  const folder = savedStateFolder(config);
  if (folder === undefined) return;
  try {
    checkFormats(deviceOf(config), folder);
  } catch (error) {
    // Opening the data log explains a path that is not a directory.
    if (codeOf(error) !== 'ENOTDIR') throw toFolderError(error, folder);
  }
}

/** Prepares a directory of an earlier release, before its log is opened. Throws `InputError`. */
export function prepareUpgrade(config: Config, folder: string, log: Logger): void {
  const isGossipEnabled = config.cluster.gossipEnabled;
  try {
    const deps = { ...systemRuntime, device: deviceOf(config), isGossipEnabled };
    if (withStateErrors(() => convertFirstRelease(deps, folder)))
      log.info({ folder }, 'converted the data directory of the first release');
  } catch (error) {
    if (codeOf(error) !== 'ENOTDIR') throw toFolderError(error, folder);
  }
}

/** Call with the data directory locked. */
export function openStandaloneVersion(config: Config): StandaloneVersion {
  const folder = savedStateFolder(config);
  return new StandaloneVersion(startingVersion(config), (version) => {
    try {
      if (folder !== undefined) recordVersion(failFastDevice(systemDevice), folder, version);
    } catch (error) {
      throw toFolderError(error, folder ?? '');
    }
  });
}
